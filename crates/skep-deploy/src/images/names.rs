//! Names of images and architectures in engines.

use skep_service::spec::image::registry;

/// Returns a name as engines list it: without the prefix of Docker Hub.
pub(super) fn familiar_name(name: &str) -> String {
    let short = name.strip_prefix("docker.io/").unwrap_or(name);
    let short = short.strip_prefix("library/").unwrap_or(short);
    short.to_owned()
}

/// Returns a name as containerd stores it: with its registry.
pub(super) fn full_name(name: &str) -> String {
    match name.split_once('/') {
        Some((host, _)) if host == registry(name) => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
        None => format!("docker.io/library/{name}"),
    }
}

/// Returns an architecture in Go's notation, as images have it.
pub(super) fn in_go(architecture: &str) -> &str {
    match architecture {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "armv7l" | "armv6l" => "arm",
        "i686" | "i386" => "386",
        other => other,
    }
}

/// Returns whether an image's architecture (in Go's notation) is an engine's (in the kernel's).
pub(crate) fn is_same(image: &str, engine: &str) -> bool {
    image.is_empty() || in_go(image) == in_go(engine)
}

/// Returns whether an engine can run an image: also one for the 32-bit form of its processor.
pub(crate) fn can_run(image: &str, engine: &str) -> bool {
    is_same(image, engine)
        || matches!((in_go(image), in_go(engine)), ("386", "amd64") | ("arm", "arm64"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn architectures_are_the_same_in_either_words() {
        assert!(is_same("amd64", "x86_64") && is_same("arm64", "aarch64") && is_same("", "x86_64"));
        assert!(!is_same("arm64", "x86_64"));
        assert!(can_run("386", "x86_64") && !can_run("amd64", "i686") && !can_run("arm", "x86_64"));
    }

    #[test]
    fn names_are_as_engines_list_them() {
        assert_eq!(familiar_name("docker.io/library/nginx:1.26"), "nginx:1.26");
        assert_eq!(familiar_name("docker.io/bees/hive:2"), "bees/hive:2");
        assert_eq!(familiar_name("registry.example:5000/a:1"), "registry.example:5000/a:1");
        for name in ["docker.io/library/nginx:1.26", "docker.io/bees/hive:2", "localhost/a:1"] {
            assert_eq!(full_name(&familiar_name(name)), name);
        }
    }
}
