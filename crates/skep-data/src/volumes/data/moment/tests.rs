use serde_json::json;
use skep_process::Program;
use skep_service::stack::NAMESPACE_LABEL;
use tokio_util::sync::CancellationToken;

use super::*;

/// A volume in capitals is mounted read-only.
fn create_task(service: &str, volumes: &str) -> Container {
    let mount = |name: char| json!({"Name": name.to_ascii_lowercase(), "RW": name.is_lowercase()});
    let labels = json!({"com.docker.swarm.service.name": service, NAMESPACE_LABEL: service});
    let mounts = Vec::from_iter(volumes.chars().map(mount));
    serde_json::from_value(json!({"Id": volumes, "Labels": labels, "Mounts": mounts})).unwrap()
}

#[test]
fn writers_connect_their_volumes() {
    let tasks = [
        ("db", "ab"),
        ("index", "Bc"),
        ("replica", "d"),
        ("replica", "ez"),
        ("monitor", "ADF"),
        ("skep-proxy", "g"),
        ("skep-backup", "ad"),
    ];
    let containers = tasks.map(|(service, volumes)| create_task(service, volumes));
    let groups =
        SharedVolumes::group("node", &('a'..='g').map(String::from).collect(), &containers);
    let groups = groups.into_iter().map(|one| (String::from_iter(one.names), one.is_exempt));
    assert_eq!(
        json!(BTreeMap::from_iter(groups)),
        json!({"abc": false, "de": false, "f": false, "g": true})
    );
}

/// Copies a tree, runs `$2` in it, copies the difference, and compares. `date` lets all files count as settled.
const COMPARE: &str = r#"
date() { echo 4000000000; }
describe() (cd "$1"; find . -printf '%p %y %m %n %T@ %l\n' -type f -exec cksum {} \; | sort)
mkdir -p "$work/copy" "$1/v/a/deep" "$1/v/b"
cd "$1/v"
echo 1 >a/file; echo 2 >b/file; touch -r a/file b/file; echo 3 >a/deep/linked; ln a/deep/linked link
echo 4 >kept; ln -s /nowhere symbolic; mkfifo pipe
cd ..
copy_live v
before=$(stat -c '%i %z' "$work/copy/v/kept")
(cd v; eval "$2")
if is_unchanged v; then echo 'the change was not noticed'; fi
list_originals present v
copy_difference v
is_unchanged v
[ "$before" = "$(stat -c '%i %z' "$work/copy/v/kept")" ] || echo 'an unchanged file was copied again'
describe v >expected
describe "$work/copy/v" | diff -a expected - || true
"#;

#[tokio::test]
async fn the_difference_completes_the_copy() {
    for change in [
        "echo 5 >a/file; touch -r b/file a/file",
        "mv a c",
        "mv a c; mv b a; mv c b",
        "rm -r a pipe",
        "rm -r a; ln -s b a",
        "rm symbolic link; mkdir symbolic link; echo 5 >symbolic/file",
        "ln b/file a/second; echo 5 >>link",
        "chmod 700 . a b/file",
        r#"touch -- -C ' a  b ' 'a\nb' "$(printf 'new\nline\377')""#,
        r#"touch a; rm "$work/copy/v/a/file"; : >"$work/copy/v/b/file""#,
    ] {
        let directory = tempfile::tempdir().unwrap();
        let script = format!("{TAR}work=$1/work\n{MIRROR}{COMPARE}");
        let sh = Program::new("sh").args(["-euc", &script, "sh"]).arg(directory.path()).arg(change);
        let output = sh.run(&CancellationToken::new()).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "", "{change}");
    }
}
