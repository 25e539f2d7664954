//! Image names: their default tag and their registry.

use serde_json::Value;

use crate::api::Platform;

/// The default registry.
pub(crate) const DEFAULT_REGISTRY: &str = "docker.io";

/// The image name as docker stores it: without the Docker Hub prefix, and with `:latest` if it has
/// neither tag nor digest. Other texts, including image IDs (64 hexadecimal digits), are unchanged.
pub fn with_tag(image: &str) -> String {
    let Some(Reference { name, rest }) = Reference::parse(image) else { return image.into() };
    let rest = if rest.is_empty() { ":latest" } else { rest };
    format!("{name}{rest}")
}

/// The image name without its digest, in the form of [`with_tag`]; `None` without a tag, and for
/// invalid names.
pub(crate) fn without_digest(image: &str) -> Option<String> {
    let Reference { name, rest } = Reference::parse(image)?;
    let tag = rest.split('@').next().filter(|tag| !tag.is_empty())?;
    Some(format!("{name}{tag}"))
}

/// Whether a service's image has the name in a file, with or without a digest.
#[doc(hidden)]
pub fn is_named(image: &str, name: &str) -> bool {
    let (image, name) = (with_tag(image), with_tag(name));
    image.strip_prefix(&name).is_some_and(|rest| rest.is_empty() || rest.starts_with('@'))
}

/// Whether it is a valid image name.
pub(crate) fn is_name(image: &str) -> bool {
    Reference::parse(image).is_some()
}

/// Whether it contains a digest: `…@sha256:…`.
fn is_pinned(image: &str) -> bool {
    image.contains('@')
}

/// The parts of an image name. Source: `github.com/distribution/reference`.
struct Reference<'a> {
    /// `nginx` for `docker.io/library/nginx`.
    name: &'a str,
    /// Tag and digest with their separators: `:1.26@sha256:…`.
    rest: &'a str,
}

impl<'a> Reference<'a> {
    fn parse(image: &'a str) -> Option<Self> {
        let (host, path) = match image.split_once('/') {
            Some((host, path)) if is_host(host) => (Some(host), path),
            _ => (None, image),
        };
        let end = path.find([':', '@']).unwrap_or(path.len());
        let (path, rest) = path.split_at(end);
        let (tag, digest) = rest.split_once('@').map_or((rest, None), |(tag, at)| (tag, Some(at)));
        let is_right = host.is_none_or(is_domain)
            && path.split('/').all(is_component)
            && path.len() + host.map_or(0, str::len) < 255
            && (tag.is_empty() || tag.strip_prefix(':').is_some_and(is_tag))
            && digest.is_none_or(is_digest)
            && !is_identifier(image);
        if !is_right {
            return None;
        }
        let on_hub = host.is_none_or(|host| matches!(host, DEFAULT_REGISTRY | "index.docker.io"));
        let official = path.strip_prefix("library/").filter(|name| !name.contains('/'));
        let name = match host {
            _ if on_hub => official.unwrap_or(path),
            _ => &image[..image.len() - rest.len()],
        };
        Some(Self { name, rest })
    }
}

/// Whether the first part of a name is a registry's host.
fn is_host(part: &str) -> bool {
    part.contains(['.', ':']) || part == "localhost" || part.contains(|c: char| c.is_uppercase())
}

/// `host` or `host:port`; IPv6 addresses are in brackets.
fn is_domain(text: &str) -> bool {
    let address = |text: &str| text.bytes().all(|b| b.is_ascii_hexdigit() || b == b':');
    let port = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if let Some((inner, after)) = text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        let after = if after.is_empty() { Some("0") } else { after.strip_prefix(':') };
        return !inner.is_empty()
            && address(inner)
            && after.is_some_and(|p| !p.is_empty() && port(p));
    }
    let (host, number) = text.split_once(':').unwrap_or((text, "0"));
    let label = |label: &str| {
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        !label.is_empty()
            && label.bytes().all(inner)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    host.split('.').all(label) && !number.is_empty() && port(number)
}

/// Lower-case letters and digits, with `.`, `_`, `__` or any number of `-` between them.
fn is_component(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let between =
        |gap: &str| matches!(gap, "" | "." | "_" | "__") || gap.bytes().all(|b| b == b'-');
    text.starts_with(plain) && text.ends_with(plain) && text.split(plain).all(between)
}

fn is_tag(text: &str) -> bool {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.starts_with(word) && text.len() <= 128 && text.chars().all(|c| word(c) || ".-".contains(c))
}

fn is_digest(text: &str) -> bool {
    let lengths = [("sha256", 64), ("sha384", 96), ("sha512", 128)];
    let hexadecimal = |text: &str| text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    text.split_once(':').is_some_and(|(kind, digits)| {
        lengths.contains(&(kind, digits.len())) && hexadecimal(digits)
    })
}

/// The registry's host: `docker.io` unless the first part has a dot or a port, or is `localhost`.
pub fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => DEFAULT_REGISTRY,
    }
}

/// The name with the digest from the engine's `GET /distribution/NAME/json`, and its platforms;
/// `None` without a digest.
pub(crate) fn pin_to_digest(image: &str, answer: &Value) -> Option<(String, Vec<Platform>)> {
    let digest = answer["Descriptor"]["digest"].as_str().filter(|digest| !digest.is_empty())?;
    let platforms = answer["Platforms"].as_array().map(Vec::as_slice).unwrap_or_default();
    let platform = |platform: &Value| Platform {
        // As docker, omit `arm`: registries use it for several incompatible architectures, which
        // nodes distinguish.
        architecture: match platform["architecture"].as_str().unwrap_or_default() {
            "arm" => String::new(),
            other => other.into(),
        },
        os: platform["os"].as_str().unwrap_or_default().into(),
    };
    let image = if is_pinned(image) { image.into() } else { format!("{image}@{digest}") };
    Some((image, platforms.iter().map(platform).collect()))
}

/// The docker CLI's warning for an unresolved digest.
pub(crate) fn digest_warning(image: &str) -> String {
    format!(
        "image {image} could not be accessed on a registry to record\nits digest. Each node will \
         access {image} independently,\npossibly leading to different nodes running \
         different\nversions of the image.\n"
    )
}

/// Whether it is an image's ID, which no registry knows.
pub(crate) fn is_id(image: &str) -> bool {
    is_identifier(image.strip_prefix("sha256:").unwrap_or(image))
}

fn is_identifier(image: &str) -> bool {
    image.len() == 64 && image.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_latest_is_meant_if_nothing_is_said() {
        let id = "a".repeat(64);
        for (image, expected) in [
            ("nginx", "nginx:latest"),
            ("nginx:1.26", "nginx:1.26"),
            ("localhost:5000/nginx", "localhost:5000/nginx:latest"),
            ("a/b@sha256:00", "a/b@sha256:00"),
            (&id, &id),
        ] {
            assert_eq!(with_tag(image), expected);
        }
    }

    #[test]
    fn names_on_docker_hub_are_short() {
        for (image, expected) in [
            ("docker.io/library/nginx:1.22", "nginx:1.22"),
            ("index.docker.io/acme/app", "acme/app:latest"),
            ("library/nginx", "nginx:latest"),
            ("docker.io/library/a/b:1", "library/a/b:1"),
            ("quay.io/library/nginx:1", "quay.io/library/nginx:1"),
        ] {
            assert_eq!(with_tag(image), expected);
        }
    }

    #[test]
    fn a_digest_makes_no_other_image() {
        let digest = format!("@sha256:{}", "0".repeat(64));
        let pinned = format!("nginx:1{digest}");
        for image in ["nginx:1", "docker.io/library/nginx:1", &pinned] {
            assert!(is_named(image, "nginx:1"), "{image}");
        }
        assert!(is_named(&pinned, &pinned));
        for image in ["nginx:12", "nginx", "nginx:1-alpine", "web/nginx:1"] {
            assert!(!is_named(image, "nginx:1"), "{image}");
        }
        assert!(!is_named("nginx:1", &pinned));
    }

    #[test]
    fn invalid_names_are_recognized() {
        let digest = format!("a:1@sha256:{}", "0".repeat(64));
        let tag = format!("a:{}", "x".repeat(128));
        for image in
            ["a", "a.b/c__d/e--f:V-1", "localhost/a", "[::1]:5000/a", "Host/a", &digest, &tag]
        {
            assert!(is_name(image), "{image}");
        }
        let long = format!("{tag}x");
        for image in [
            "",
            "a:",
            "A",
            "a b",
            "a/",
            "/a",
            "a//b",
            "a_-b",
            "a:1:2",
            "-a",
            "a@sha256:00",
            "a.b:/c",
            "https://a.b/c",
            &long,
            &"0".repeat(64),
        ] {
            assert!(!is_name(image), "{image}");
        }
    }

    #[test]
    fn registries_are_hosts() {
        assert_eq!(registry("nginx"), "docker.io");
        assert_eq!(registry("library/nginx"), "docker.io");
        assert_eq!(registry("localhost/nginx"), "localhost");
        assert_eq!(registry("host:5000/nginx:1"), "host:5000");
        assert_eq!(registry("quay.io/a/b"), "quay.io");
    }

    #[test]
    fn a_digest_is_pinned_with_its_platforms() {
        let answer = json!({"Descriptor": {"digest": "sha256:1"}, "Platforms": [
            {"architecture": "amd64", "os": "linux"}, {"architecture": "arm", "os": "linux"}]});
        let (image, platforms) = pin_to_digest("nginx:1", &answer).unwrap();
        assert_eq!(image, "nginx:1@sha256:1");
        assert_eq!(platforms[1], Platform { architecture: String::new(), os: "linux".into() });
        assert_eq!(pin_to_digest("nginx:1", &json!({})), None);
        assert_eq!(pin_to_digest("nginx@sha256:2", &answer).unwrap().0, "nginx@sha256:2");
    }

    #[test]
    fn the_warning_is_dockers() {
        insta::assert_snapshot!(digest_warning("nginx:1"), @r"
        image nginx:1 could not be accessed on a registry to record
        its digest. Each node will access nginx:1 independently,
        possibly leading to different nodes running different
        versions of the image.
        ");
    }
}
