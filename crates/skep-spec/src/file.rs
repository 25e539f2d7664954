//! `skep.toml`: the desired state of a cluster, in a file that can be kept with the files of its services.
//!
//! Unknown keys and wrong types are errors, with their position and the most similar key. Omitted values stay
//! unchanged, or get a default.
//!
//! [`ClusterFile`](crate::ClusterFile) converts a file to a [`ClusterSpec`](crate::ClusterSpec), and [`File::describe`] a cluster to a file.
//! An [`Editor`] changes a file's text.

mod alerts;
mod backup;
mod compat;
mod describe;
mod document;
mod editor;
mod engine;
mod error;
mod host;
mod machine;
mod network;
mod node;
mod proxy;
mod stack;
mod swarm;
mod written;

pub(crate) use self::host::ResolvedHost;
pub(crate) use self::{
    alerts::WrittenFormat,
    backup::WrittenBackup,
    document::Document,
    node::{DEFAULT_MANAGERS, DEFAULT_WORKERS, list_addresses, list_engine_versions},
    proxy::WrittenProxy,
    stack::{WrittenRules, WrittenStack},
};
pub use self::{
    compat::{File, Machine, Nodes, Stack},
    editor::Editor,
    engine::Engine,
    error::FileError,
    host::Address,
    node::{Availability, Node},
    swarm::{InitialSettings, Settings},
};

/// The name of the file.
pub const NAME: &str = "skep.toml";

/// An example to start with.
pub const STARTER: &str = include_str!("file/starter.toml");

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_model::{Role, Size};

    use super::*;

    const WHOLE: &str = r#"
        name = "lab"
        driver = "qemu"
        subnet = "192.168.99.0/24"
        publish = ["8080:80", "53/udp"]
        ca-certificates = ["root.crt"]
        images = ["nginx:1.26"]
        registry = true
        machine = { memory = "2G", cpus = 2 }
        swarm = { autolock = true, certificate-expiry = "90days", task-history = 3 }

        [[node]]
        name = "boss"
        role = "manager"
        availability = "drain"
        labels = { zone = "a" }

        [[node]]
        name = "worker"
        count = 3
        memory = 512

        [stack.shop]
        compose = ["compose.yaml"]
    "#;

    #[test]
    #[expect(deprecated, reason = "released functions keep working")]
    fn a_whole_file_is_understood_and_written_again() {
        let file = File::parse(WHOLE).unwrap();
        let nodes = file.nodes().unwrap();
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["boss", "worker1", "worker2", "worker3"]);
        assert_eq!((nodes[0].role, nodes[1].role), (Role::Manager, Role::Worker));
        assert_eq!(nodes[0].size, Size { memory: Some(2 << 30), cpus: Some(2), disk: None });
        assert_eq!(nodes[1].size.memory, Some(512 << 20));
        assert_eq!(file.swarm.certificate_expiry, Some(Duration::from_secs(90 * 86_400)));
        assert_eq!(File::parse(&file.to_text().unwrap()).unwrap(), file);
        let name = |text| File::name_in(text).map(|name| name.map(|name| name.to_string()));
        assert_eq!(name("name = \"lab\"\nwrong = 1"), Ok(Some("lab".into())));
        assert_eq!(name("wrong = 1"), Ok(None));
        assert!(name("name = \"lab\"\n[[node]").is_err() && name("name = \"-\"").is_err());
    }

    #[test]
    #[expect(deprecated, reason = "released functions keep working")]
    fn a_stack_may_ignore_what_no_swarm_supports() {
        let text = format!("{WHOLE}\nignore-unsupported = true\n[stack.b]\ncompose = []\n");
        let file = File::parse(&text).unwrap();
        let ignoring = File::ignoring_unsupported(&text).unwrap();
        assert_eq!(ignoring, ["shop".to_owned()].into());
        let written = file.to_text_ignoring(&ignoring).unwrap();
        assert_eq!(File::parse(&written).unwrap(), file);
        assert_eq!(File::ignoring_unsupported(&written).unwrap(), ignoring);
        let wrong = text.replace("= true\n[stack.b]", "= 3\n[stack.b]");
        assert!(File::parse(&wrong).unwrap_err().to_string().contains("line "), "{wrong}");
    }

    #[test]
    fn nodes_override_the_version_of_all_machines() {
        let text = "machine.engine-version = 20.10\n[[node]]\nname = 'm'\nrole = 'manager'\n[[node]]\nname = 'w'\ncount = 2\nengine-version = '28'";
        let file = Document::parse(text).unwrap();
        let versions = node::list_engine_versions(&file.node, &file.machine).unwrap();
        assert_eq!(
            ["m", "w1", "w2"].map(|name| versions.of(&name.parse().unwrap()).unwrap().to_string()),
            ["20.10", "28", "28"]
        );
        for (text, expected) in [
            ("[machine]\nengine-version = true", "line 2, column 18: invalid engine version"),
            ("[machine]\nengine_version = 28", "did you mean `engine-version`?"),
            ("engine-version = 28", "belongs in [machine]"),
        ] {
            let error = Document::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    #[expect(deprecated, reason = "released functions keep working")]
    fn nothing_is_the_usual_four() {
        let nodes = File::default().nodes().unwrap();
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["manager1", "worker1", "worker2", "worker3"]);
        assert_eq!(File::default().to_text().unwrap(), "");
    }

    #[test]
    fn mistakes_have_a_place_and_the_nearest_key() {
        let wrong = |text: &str| File::parse(text).unwrap_err().to_string();
        let cases = [
            ("name = \"lab\"\nworker = 3\n", "line 2, column 1: unknown key `worker`"),
            ("[[node]]\nname = \"a\"\nlabel = {}\n", "unknown key `label`; did you mean `labels`?"),
            ("publish = [true]\n", "line 1, column 12: "),
            ("driver = \"quemu\"\n", "line 1, column 10: "),
            ("machine = { memory = \"lots\" }\n", "invalid size `lots`"),
            ("protekt = true\n", "did you mean `protect`?"),
            ("\nprotect = 'yes'\n", "line 2, column 11: "),
            ("name = \n", "line 1, column 8: "),
            ("[[node]]\nname = \"a\"\n", "no node has role = \"manager\""),
            (
                "[[node]]\nname = \"a\"\nrole = \"manager\"\n[[node]]\nname = \"a\"\n",
                "duplicate node a",
            ),
            ("[[node]]\nname = \"a\"\ncount = 1000\n", "exceed"),
            ("driver = \"ssh\"\n", "manager1 has no `host`"),
            ("[[node]]\nname = \"a\"\nhost = \"-h\"\n", "invalid host `-h`"),
            ("[[node]]\nname = \"a\"\nhost = \"h\"\n", "a has a `host`, which needs"),
            (
                "[machine]\nmounts = [\"src:/etc\"]\n",
                "line 2, column 11: cannot mount over the machine's own /etc",
            ),
            ("[swarm]\naddress-pool = [\"10.0.0.0/28\"]\n", "smaller than one subnet of /24"),
            ("[swarm]\ndata-path-port = 80\n", "invalid data-path-port 80"),
            ("[swarm]\ncertificate-expiry = \"soon\"\n", "line 2, column 22: "),
        ];
        for (text, expected) in cases {
            assert!(wrong(text).contains(expected), "{text}: {}", wrong(text));
        }
    }

    #[test]
    fn retired_keys_only_load_with_the_values_that_are_now_the_rule() {
        let retired = "edition = 2027\nsafe-deploy = true # A comment.\nconfirm-risks = true\n";
        assert_eq!(File::parse(&format!("{retired}name = 'a'")), File::parse("name = 'a'"));
        for (text, advice) in [
            ("safe-deploy = false", "`auto-rollback = false`"),
            ("confirm-risks = false", "--yes"),
            ("edition = 2028", "delete the key"),
        ] {
            let error = File::parse(text).unwrap_err().to_string();
            assert!(error.contains(advice), "{error}");
        }
    }

    /// The file is still valid if all keys are uncommented.
    #[test]
    fn the_file_to_begin_with_is_one() {
        assert_eq!(File::parse(STARTER).unwrap().name.unwrap().as_str(), "lab");
        let is_key =
            |line: &&str| line.starts_with("# ") && (line.contains(" = ") || line.contains('['));
        let all = STARTER.lines().map(|line| if is_key(&line) { &line[2..] } else { line });
        let all: Vec<_> = all.collect();
        let file = File::parse(&all.join("\n")).unwrap();
        assert!(
            file.registry.is_some() && !file.stack.is_empty() && file.swarm.task_history.is_some()
        );
    }

    #[test]
    fn the_schema_knows_every_key() {
        let schema = File::schema();
        for key in [
            "name",
            "ca-certificates",
            "node",
            "swarm",
            "stack",
            "project",
            "protect",
            "auto-rollback",
            "known-hosts",
            "proxy",
        ] {
            assert!(schema["properties"][key].is_object(), "{key} is not in {schema}");
        }
        assert_eq!(schema["additionalProperties"], false);
        let stack = &schema["$defs"]["Stack"];
        assert!(stack["properties"]["ignore-unsupported"].is_object(), "{schema}");
    }
}
