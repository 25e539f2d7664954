//! A crate must compile without its optional dependencies. A build of the workspace cannot show that, because another crate
//! enables each feature. This rule finds the usual mistake without a build; the nightly job `alone` compiles every feature.

use super::{
    Finding,
    tree::{File, Tree},
};

/// Finds the files that use an optional crate of the workspace, and have no condition on any feature.
pub(super) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    // The manifest names the features that a binary requires.
    for file in tree.rust().filter(|file| file.name() != "main.rs") {
        let Some((directory, module)) = file.path.split_once("/src/") else { continue };
        let Some(manifest) = tree.get(&format!("{directory}/Cargo.toml")) else { continue };
        if file.text.contains("feature = ") || is_conditional(tree, directory, module) {
            continue;
        }
        for name in list_optional(manifest) {
            let path = format!("{}::", name.replace('-', "_"));
            let used = file.code().find(|(_, line)| line.contains(&path));
            findings.extend(used.map(|(line, _)| Finding {
                path: file.path.clone(),
                line,
                rule: "optional",
                reason: format!("{name} is optional, so the crate does not compile on its own"),
                fix: "put the module behind the feature, or require the dependency".into(),
            }));
        }
    }
    findings
}

fn list_optional(manifest: &File) -> impl Iterator<Item = &str> {
    let lines = manifest.text.lines().filter(|line| line.contains("optional = true"));
    lines.filter_map(|line| line.split(' ').next()).filter(|name| name.starts_with("skep-"))
}

/// Returns whether the declaration of a module, such as `a/b.rs`, or of one around it depends on a feature.
fn is_conditional(tree: &Tree, directory: &str, module: &str) -> bool {
    let module = module.trim_end_matches(".rs");
    let (parent, name) = module.rsplit_once('/').unwrap_or(("lib", module));
    let declaration = format!("mod {name};");
    let has_condition = tree.get(&format!("{directory}/src/{parent}.rs")).is_some_and(|file| {
        let above = file.text.lines().rev().skip_while(|line| !line.ends_with(&declaration));
        let mut attributes = above.skip(1).take_while(|line| line.starts_with("#["));
        attributes.any(|line| line.contains("feature = "))
    });
    has_condition || parent != "lib" && is_conditional(tree, directory, parent)
}

#[cfg(test)]
mod tests {
    use super::{super::tree::tree, *};

    #[test]
    fn an_optional_crate_is_only_used_behind_a_feature() {
        let manifest =
            "skep-cluster = { workspace = true, optional = true }\nskep-view.workspace = true\n";
        let root = "#[cfg(feature = \"deploy\")]\n#[doc(hidden)]\npub mod deploy;\nmod page;\n";
        let user = "use skep_view::Live;\nuse skep_cluster::Cluster;\n";
        let files = [
            ("crates/a/Cargo.toml", manifest),
            ("crates/a/src/lib.rs", root),
            ("crates/a/src/deploy.rs", "mod image;\n"),
            ("crates/a/src/deploy/image.rs", user),
            ("crates/a/src/main.rs", user),
            ("crates/a/src/page.rs", user),
        ];
        let found = check(&tree(&files)).into_iter().map(|one| (one.path, one.line));
        assert_eq!(Vec::from_iter(found), [("crates/a/src/page.rs".to_owned(), 2)]);
    }
}
