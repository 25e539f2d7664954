//! The call of Cargo that builds the program for the nodes. The build script of this crate includes this file too.

use std::path::PathBuf;

pub(super) struct Build<'a> {
    pub(super) target: &'a str,
    pub(super) linker: Option<String>,
    pub(super) is_optimized: bool,
}

impl Build<'_> {
    /// Cargo must run in the directory with the source.
    pub(super) fn list_arguments(&self) -> Vec<String> {
        let profile = if self.is_optimized { "release" } else { "dev" };
        let settings =
            ["debug=false", "incremental=false", "panic='abort'", "strip=true"].into_iter();
        let settings =
            settings.chain(["opt-level='s'", "lto=true"].into_iter().filter(|_| self.is_optimized));
        let build =
            "build --package=skep-node --bin=skep-node --features=program --target-dir=target";
        let mut words = Vec::from_iter(build.split(' ').map(String::from));
        words.extend([format!("--target={}", self.target), format!("--profile={profile}")]);
        words.extend(settings.map(|setting| format!("--config=profile.{profile}.{setting}")));
        words
    }

    /// These replace the user's flags, which may be for this host's processor, and clippy's wrapper.
    pub(super) fn list_variables(&self) -> [(&'static str, String); 3] {
        let linker = self.linker.as_ref().map(|linker| format!("\x1f-Clinker={linker}"));
        [
            (
                "CARGO_ENCODED_RUSTFLAGS",
                format!("-Ctarget-feature=+crt-static{}", linker.unwrap_or_default()),
            ),
            ("RUSTC_WORKSPACE_WRAPPER", String::new()),
            // A directory that the user's builds share is locked during the build of skep.
            ("CARGO_BUILD_BUILD_DIR", "target".into()),
        ]
    }

    /// Returns the result, relative to the source.
    pub(super) fn locate_program(&self) -> PathBuf {
        let profile = if self.is_optimized { "release" } else { "debug" };
        ["target", self.target, profile, "skep-node"].iter().collect()
    }
}
