//! Scripts that stand in for programs in tests.

use std::{io, path::Path, process::Command};

/// Writes an executable file that can be run at once.
///
/// A child process writes it. If this process did, a program that another thread starts at that moment would briefly
/// inherit the open file, and Linux refuses to run a file that is open for writing (`ETXTBSY`).
///
/// # Errors
/// If the file cannot be written.
#[expect(clippy::disallowed_methods, reason = "this crate starts the programs")]
pub fn write_script(path: impl AsRef<Path>, text: impl AsRef<str>) -> io::Result<()> {
    let output = Command::new("/bin/sh")
        .args(["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#])
        .arg(path.as_ref())
        .arg(text.as_ref())
        .output()?;
    if output.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&output.stderr)))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "this crate starts the programs")]
    fn a_script_runs_while_other_threads_start_programs() {
        let directory = tempfile::tempdir().unwrap();
        let write_and_run = |name: u8| {
            let path = directory.path().join(name.to_string());
            for round in 0..50 {
                write_script(&path, format!("#!/bin/sh\necho '%s {round}'\n")).unwrap();
                let output = Command::new(&path).output().unwrap();
                assert_eq!(output.stdout, format!("%s {round}\n").as_bytes());
            }
        };
        thread::scope(|scope| {
            for name in 0..8 {
                scope.spawn(move || write_and_run(name));
            }
        });
        assert!(write_script(directory.path().join("no/such"), "").is_err());
    }
}
