//! Fetches the export of an image from an existing host, compressed.

use std::{
    fs::File,
    io::{self, BufReader, Read as _, Seek as _},
    sync::Arc,
    time::Duration,
};

use flate2::bufread::GzDecoder;
use skep_access::{connect::hosts::Uplink, error::image::ImageError};
use skep_engine::image::Bytes;
use skep_guest::{Command, Guest, GuestError, busy::BusyMark};
use tokio_util::sync::CancellationToken;

/// The size of the pieces that are read, in bytes.
const PIECE_SIZE: u64 = 256 << 10;

/// Longer than any download. A lost connection ends one sooner.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Prints the export of the image `$1`. Not every `sh` has `pipefail`, so descriptor 3 carries the success of the export. A
/// higher level of compression would be slower than most downlinks.
const EXPORT: &str = r#"
unset DOCKER_CONTEXT DOCKER_HOST DOCKER_TLS DOCKER_TLS_VERIFY
exec 4>&1
saved=$({ { docker --host=unix:///run/docker.sock save -- "$1" && echo yes >&3; } | gzip -2 >&4; } 3>&1)
[ "$saved" = yes ]
"#;

/// An export in a temporary file, which can be read several times, but only by one reader at a time.
#[derive(Debug, Clone)]
pub(super) struct Download(Arc<File>);

impl Download {
    /// Returns `None` if the host cannot run the export, for example without the docker CLI. Its engine then exports the
    /// image, or reports why it cannot.
    pub(super) async fn fetch(
        uplink: &Uplink,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, ImageError> {
        let Uplink { access, directory } = uplink;
        let unwritable = |source| ImageError::Unwritable { directory: directory.clone(), source };
        let file = tempfile::tempfile_in(directory).map_err(unwritable)?;
        let output = tokio::fs::File::from_std(file.try_clone().map_err(unwritable)?);
        let export = Command::script("exporting an image", EXPORT).arg(name);
        let export = export.exact_deadline(DOWNLOAD_TIMEOUT).as_root();
        let _mark = BusyMark::set(access);
        let guest = Guest::over(access);
        match Box::pin(guest.run_piped(&export, tokio::io::empty(), output, cancel)).await {
            Ok(()) => Ok(Some(Self(Arc::new(file)))),
            Err(GuestError::Failed { .. }) => Ok(None),
            Err(GuestError::Cancelled { .. }) => Err(ImageError::Cancelled),
            Err(error) => Err(ImageError::Download(error.into())),
        }
    }

    pub(super) fn open(&self) -> io::Result<Export> {
        let mut file = self.0.try_clone()?;
        file.rewind()?;
        Ok(Export(GzDecoder::new(BufReader::new(file))))
    }
}

/// A reader of a [`Download`].
pub(super) struct Export(GzDecoder<BufReader<File>>);

impl Export {
    /// Returns the next piece. That takes about a millisecond, so it runs on the caller's thread.
    pub(super) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        tokio::task::yield_now().await;
        let mut piece = Vec::new();
        self.0.by_ref().take(PIECE_SIZE).read_to_end(&mut piece)?;
        Ok((!piece.is_empty()).then(|| piece.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use skep_process::Program;

    use super::*;

    #[tokio::test]
    async fn an_export_that_breaks_off_is_a_failure() {
        let directory = tempfile::tempdir().unwrap();
        let docker = directory.path().join("docker");
        std::fs::write(&docker, "#!/bin/sh\nprintf layers; [ \"$4\" = whole ]\n").unwrap();
        std::fs::set_permissions(&docker, std::fs::Permissions::from_mode(0o755)).unwrap();
        let path = format!("{}:/usr/bin:/bin", directory.path().display());
        let export = async |name| {
            let sh = Program::new("sh").args(["-euc", EXPORT, "sh", name]).env("PATH", &path);
            sh.run(&CancellationToken::new()).await
        };
        let mut text = String::new();
        let output = export("whole").await.unwrap().stdout;
        GzDecoder::new(&output[..]).read_to_string(&mut text).unwrap();
        assert_eq!(text, "layers");
        export("broken").await.unwrap_err();
    }
}
