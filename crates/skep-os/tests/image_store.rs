//! The guest's choice of an image store, for each state of a machine's disk.

use fs_err as fs;
use skep_process::Program;
use tokio_util::sync::CancellationToken;

const SCRIPT: &str = include_str!("../guest/image-store");

const SNAPSHOT: &str = "containerd/daemon/io.containerd.snapshotter.v1.overlayfs/snapshots/1";
const IMAGE: &str = "image/overlay2/imagedb/content/sha256/abc";

/// What an engine with the classic store creates at its start.
const EMPTY: [&str; 2] = ["image/overlay2/imagedb/content/sha256", "overlay2/l"];

/// Returns what the script gives an engine of this version, and the entries that are left in `overlay2`.
async fn choose(version: &str, settings: &str, directories: &[&str]) -> String {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("daemon.json"), settings).unwrap();
    for directory in directories {
        fs::create_dir_all(root.path().join("data").join(directory)).unwrap();
    }
    let script = SCRIPT.replace("/var/lib/docker", "data").replace("/etc/docker", ".");
    let script = format!(
        "dockerd() {{ echo 'Docker version {version}, build abc'; }}\n{script}\n\
         echo \"$@\" ${{TEST_INTEGRATION_USE_SNAPSHOTTER:+containerd}} $(ls data/overlay2 2>/dev/null)"
    );
    let sh =
        Program::new("sh").args(["-c", &script]).env_remove("DOCKER_DRIVER").directory(root.path());
    sh.run(&CancellationToken::new()).await.unwrap().text().trim().to_owned()
}

#[tokio::test]
async fn a_new_machine_gets_the_classic_store() {
    assert_eq!(choose("26.1.5+dfsg1", "", &[]).await, "");
    for version in ["29.7.2", "30.0.0"] {
        let chosen = choose(version, r#"{"features": {"cdi": true}}"#, &[]).await;
        assert_eq!(chosen, "--storage-driver overlay2");
    }
}

#[tokio::test]
async fn a_machine_keeps_the_store_that_has_its_images() {
    let vfs = "image/vfs/imagedb/content/sha256/abc";
    for version in ["26.1.5", "29.7.2"] {
        assert_eq!(choose(version, "", &[IMAGE]).await, "--storage-driver overlay2");
        assert_eq!(choose(version, "", &[EMPTY[0], vfs]).await, "--storage-driver vfs");
        assert_eq!(choose(version, "", &[SNAPSHOT]).await, "containerd");
        assert_eq!(choose(version, "", &[SNAPSHOT, EMPTY[0], EMPTY[1]]).await, "containerd");
        let both = choose(version, "", &[SNAPSHOT, IMAGE, EMPTY[1]]).await;
        assert_eq!(both, "--storage-driver overlay2 l");
    }
    let moved = choose("29.7.2", r#"{"data-root": "data/own"}"#, &[&format!("own/{vfs}")]).await;
    assert_eq!(moved, "--storage-driver vfs");
}

#[tokio::test]
async fn the_users_choice_stands() {
    for settings in [
        r#"{"features": {"containerd-snapshotter": true}}"#,
        r#"{"features": {"containerd-snapshotter": false}}"#,
        r#"{"storage-driver": "vfs"}"#,
    ] {
        for directories in [&[][..], &[IMAGE], &[SNAPSHOT]] {
            assert_eq!(choose("29.7.2", settings, directories).await, "");
        }
    }
}
