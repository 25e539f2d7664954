//! The output of `docker version`, without fields that skep does not have.

use serde_json::Value;

use super::fields::{Fields, Screen};

/// The versions of the client and, if there is one, of the server with its components.
pub fn format_versions(versions: &Value) -> String {
    let (client, server) = (Fields(versions).at("Client"), Fields(versions).at("Server"));
    let mut out = Screen::default();
    out.line("", "Client: skep");
    let mut line = |title: &str, value: String| out.line(&format!("{title:<20}"), value);
    line(" Version:", client.at("Version").text());
    line(" API version:", client.at("ApiVersion").text());
    line(" OS/Arch:", format_platform(client));
    if server.is_there() {
        line("", String::new());
        line("Server:", server.at("Platform/Name").text());
    }
    for component in server.at("Components").list() {
        line(&format!(" {}:", component.at("Name").text()), String::new());
        line("  Version:", component.at("Version").text());
        let details = component.at("Details");
        if details.at("ApiVersion").is_there() {
            let (api, least) =
                (details.at("ApiVersion").text(), details.at("MinAPIVersion").text());
            line("  API version:", format!("{api} (minimum version {least})"));
            line("  OS/Arch:", format_platform(details));
        }
        let commit = details.at("GitCommit").text();
        if !commit.is_empty() {
            line("  Git commit:", commit);
        }
    }
    let text = out.end().split_off(1);
    text.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

fn format_platform(of: Fields<'_>) -> String {
    format!("{}/{}", of.at("Os").text(), of.at("Arch").text())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn there_may_be_no_server() {
        let client =
            json!({"Version": "1.2.3", "ApiVersion": "1.45", "Os": "linux", "Arch": "amd64"});
        insta::assert_snapshot!(format_versions(&json!({"Client": client, "Server": null})), @r"
        Client: skep
         Version:           1.2.3
         API version:       1.45
         OS/Arch:           linux/amd64
        ");
        let engine = json!({"Name": "Engine", "Version": "26.1.5", "Details": {
            "ApiVersion": "1.45", "MinAPIVersion": "1.24", "Os": "linux", "Arch": "amd64"}});
        let runc = json!({"Name": "runc", "Version": "1.1.15", "Details": {"GitCommit": "abc"}});
        let server = json!({"Components": [engine, runc]});
        insta::assert_snapshot!(format_versions(&json!({"Client": client, "Server": server})), @r"
        Client: skep
         Version:           1.2.3
         API version:       1.45
         OS/Arch:           linux/amd64

        Server:
         Engine:
          Version:          26.1.5
          API version:      1.45 (minimum version 1.24)
          OS/Arch:          linux/amd64
         runc:
          Version:          1.1.15
          Git commit:       abc
        ");
    }
}
