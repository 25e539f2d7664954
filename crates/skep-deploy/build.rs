//! Builds the program for the nodes, which this crate then contains together with its source.
//!
//! The program must be static and small, so a second run of Cargo builds it. If that fails, skep still works, and builds
//! the program when a node needs it.

#![expect(
    clippy::disallowed_methods,
    reason = "a build script is a program, and cannot use skep-process"
)]

#[path = "src/node_program/cargo.rs"]
mod cargo;

use std::{
    collections::BTreeMap,
    env, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

/// The programs for all processors, which `cargo xtask dist` has built, as a list like `PATH`.
const RELEASED: &str = "SKEP_RELEASE_NODE_PROGRAMS";

/// Tests and examples have dependencies that a user's Cargo has not downloaded.
const DROPPED_TABLES: [&str; 3] = ["[dev-dependencies", "[[test]]", "[[example]]"];

/// The text of each file of a Cargo workspace, by its path.
type Source = BTreeMap<String, String>;

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed={RELEASED}");
    let out = PathBuf::from(read_variable("OUT_DIR"));
    let source = collect_source(Path::new(&read_variable("DEP_SKEP_NODE_SOURCE")))?;
    let programs = match env::var_os(RELEASED) {
        Some(paths) => env::split_paths(&paths).collect(),
        None => Vec::from_iter(build_own_program(&source, &out)?),
    };
    let programs =
        String::from_iter(programs.iter().map(|path| format!("include_bytes!({path:?}),")));
    let text = format!(
        "static PROGRAMS: &[&[u8]] = &[{programs}];\nstatic SOURCE: &[(&str, &str)] = &{:?};\n",
        Vec::from_iter(&source)
    );
    fs::write(out.join("node_program.rs"), text)
}

fn read_variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// In skep's repository, the source includes the crates that the program uses. A published crate has them in a registry.
fn collect_source(node: &Path) -> io::Result<Source> {
    let mut source = Source::new();
    let is_published =
        node.join("Cargo.toml.orig").exists() || !node.join("../../Cargo.toml").exists();
    let root = if is_published { node.to_owned() } else { node.join("../..") };
    if root.join("Cargo.lock").exists() {
        add_files(&root, "Cargo.lock", &mut source)?;
    }
    if is_published {
        add_crate(&root, "", &mut source)?;
        source.entry("Cargo.toml".into()).or_default().push_str("\n[workspace]\n");
        return Ok(source);
    }
    add_files(&root, "Cargo.toml", &mut source)?;
    let lines = source["Cargo.toml"].lines().filter(|line| !line.starts_with("default-members"));
    let lines = lines
        .map(|line| if line.starts_with("members") { r#"members = ["crates/*"]"# } else { line });
    source.insert("Cargo.toml".into(), Vec::from_iter(lines).join("\n"));
    let mut pending = vec!["skep-node".to_owned()];
    while let Some(name) = pending.pop() {
        let manifest = format!("crates/{name}/Cargo.toml");
        if !source.contains_key(&manifest) {
            add_crate(&root, &format!("crates/{name}/"), &mut source)?;
            let keys = source[&manifest].lines().filter_map(|line| line.split(['.', ' ']).next());
            pending.extend(keys.filter(|key| key.starts_with("skep-")).map(String::from));
        }
    }
    Ok(source)
}

fn add_crate(root: &Path, prefix: &str, source: &mut Source) -> io::Result<()> {
    for name in ["Cargo.toml", "build.rs", "src"] {
        if root.join(prefix).join(name).exists() {
            add_files(root, &format!("{prefix}{name}"), source)?;
        }
    }
    let manifest = source.entry(format!("{prefix}Cargo.toml")).or_default();
    let mut is_kept = true;
    let lines = manifest.lines().filter(|line| {
        if line.starts_with('[') {
            is_kept = !DROPPED_TABLES.iter().any(|table| line.starts_with(table));
        }
        is_kept
    });
    *manifest = Vec::from_iter(lines).join("\n");
    Ok(())
}

fn add_files(root: &Path, name: &str, source: &mut Source) -> io::Result<()> {
    let path = root.join(name);
    println!("cargo::rerun-if-changed={}", path.display());
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            add_files(root, &format!("{name}/{}", entry?.file_name().display()), source)?;
        }
    } else if path
        .extension()
        .is_some_and(|one| ["rs", "sh", "toml", "lock"].iter().any(|known| one == *known))
    {
        source.insert(name.into(), fs::read_to_string(path)?);
    }
    Ok(())
}

/// Returns the program for skep's own processor, if skep is for Linux.
fn build_own_program(source: &Source, out: &Path) -> io::Result<Option<PathBuf>> {
    let is_supported = ["x86_64", "aarch64"].contains(&&*read_variable("CARGO_CFG_TARGET_ARCH"));
    if read_variable("CARGO_CFG_TARGET_OS") != "linux"
        || !is_supported
        || env::var_os("DOCS_RS").is_some()
    {
        return Ok(None);
    }
    // Each set of features has another `OUT_DIR`, and all of them share this build.
    let directory = out.ancestors().nth(2).unwrap_or(out).join("skep-node-program");
    for (name, text) in source {
        let path = directory.join(name);
        // Cargo compares the times of files.
        if fs::read_to_string(&path).ok().as_ref() != Some(text) {
            fs::create_dir_all(path.parent().unwrap_or(&directory))?;
            fs::write(path, text)?;
        }
    }
    let build = cargo::Build {
        target: &read_variable("TARGET"),
        linker: env::var("RUSTC_LINKER").ok(),
        is_optimized: read_variable("PROFILE") == "release",
    };
    let run = |is_offline: bool| {
        let mut command = Command::new(read_variable("CARGO"));
        command.args(build.list_arguments()).args(is_offline.then_some("--offline"));
        command.envs(build.list_variables()).current_dir(&directory).output()
    };
    // The crates for skep include those for the program, but they can be other versions than the locked ones.
    let mut output = run(true)?;
    if !output.status.success() {
        let _ = fs::remove_file(directory.join("Cargo.lock"));
        output = run(true)?;
    }
    if !output.status.success() && read_variable("CARGO_NET_OFFLINE") != "true" {
        fs::write(
            directory.join("Cargo.lock"),
            source.get("Cargo.lock").map_or("", String::as_str),
        )?;
        output = run(false)?;
    }
    if !output.status.success() {
        println!(
            "cargo::warning=cannot build the program for the nodes; skep tries again when a node needs it"
        );
        let text = String::from_utf8_lossy(&output.stderr);
        let errors = text.lines().skip_while(|line| !line.starts_with("error"));
        errors.take(20).for_each(|line| println!("cargo::warning={line}"));
        return Ok(None);
    }
    let program = out.join("skep-node");
    fs::copy(directory.join(build.locate_program()), &program)?;
    Ok(Some(program))
}
