//! Finds the directory in which an engine keeps its data.

/// Sets `data` on the host whose root directory is `$root`. Only root sees another directory than the default.
///
/// A running engine holds the database of its volumes open. That finds the directory whichever setting has moved it, and
/// needs no answer from the engine.
pub const FIND_DATA: &str = r#"
data=
if [ -s "$root/run/docker.pid" ]; then
    data=$(ls -l "$root/proc/$(cat "$root/run/docker.pid")/fd" 2>/dev/null | sed -n 's|.* -> \(.*\)/volumes/metadata\.db$|\1|p')
fi
[ -n "$data" ] || data=$(sed -n 's/.*"data-root"[^"]*"\([^"]*\)".*/\1/p' "$root/etc/docker/daemon.json" 2>/dev/null || :)
data=${data:-/var/lib/docker}
"#;

#[cfg(test)]
mod tests {
    use skep_process::Program;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn a_running_engine_counts_more_than_its_settings() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let find = async || {
            let script = format!("root=$1{FIND_DATA}echo \"$data\"");
            let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(root);
            sh.run(&CancellationToken::new()).await.unwrap().text()
        };
        for directory in ["run", "etc/docker", "proc/7/fd"] {
            std::fs::create_dir_all(root.join(directory)).unwrap();
        }
        std::fs::write(root.join("run/docker.pid"), "7").unwrap();
        assert_eq!(find().await, "/var/lib/docker");
        std::fs::write(root.join("etc/docker/daemon.json"), r#"{"data-root": "/next"}"#).unwrap();
        assert_eq!(find().await, "/next");
        let database = "/mnt/disk 2/docker/volumes/metadata.db";
        std::os::unix::fs::symlink(database, root.join("proc/7/fd/12")).unwrap();
        assert_eq!(find().await, "/mnt/disk 2/docker");
    }
}
