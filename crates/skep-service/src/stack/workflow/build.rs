//! Parses `build`. Source: <https://compose-spec.github.io/compose-spec/build.html>.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

use super::dockerfile::{Reference, find_references};
use crate::{
    spec::image::with_tag,
    stack::{
        container_keys::parse_ulimit,
        loader::{is_url, named_service},
        normalize::{LoadContext, scalar_text},
        objects::{Data, Object},
        options::Unsupported,
        reader::{Cursor, Fields},
        yaml::Content,
    },
};

/// Keys whose values are those of an option of `docker build`, with its name.
const OPTIONS: [(&str, &str); 14] = [
    ("target", "target"),
    ("network", "network"),
    ("shm_size", "shm-size"),
    ("isolation", "isolation"),
    ("provenance", "provenance"),
    ("sbom", "sbom"),
    ("labels", "label"),
    ("cache_from", "cache-from"),
    ("cache_to", "cache-to"),
    ("entitlements", "allow"),
    ("extra_hosts", "add-host"),
    ("ssh", "ssh"),
    ("additional_contexts", "build-context"),
    ("no_cache_filter", "no-cache-filter"),
];

/// How the image of a service is built.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Build {
    /// An absolute directory, or a URL.
    pub context: String,
    /// Relative to the context, or absolute.
    pub dockerfile: PathBuf,
    /// The text that replaces the Dockerfile.
    pub inline: Option<String>,
    /// Its names: the service's `image`, and `tags`.
    pub tags: Vec<String>,
    pub arguments: BTreeMap<String, String>,
    /// By their IDs in the Dockerfile.
    pub secrets: BTreeMap<String, Data>,
    /// Other options of `docker build`, without dashes.
    pub options: Vec<(&'static str, String)>,
    /// The service's `platform`, such as `linux/arm64`.
    pub platform: Option<String>,
    /// The services that must be built first, because this build uses their images. They form no cycle.
    pub bases: BTreeSet<String>,
    /// The images to pull first. They replace the option `pull` if the build has bases, which no registry has.
    pub pulls: BTreeSet<String>,
    /// The contexts that are images of services (`service:NAME`), by their names in the Dockerfile.
    pub service_contexts: BTreeMap<String, ServiceImage>,
}

/// The image of another service.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceImage {
    pub service: String,
    /// Its name, which counts unless the service is one of the [bases](Build::bases).
    pub image: String,
}

impl Build {
    /// Returns the context, unless it is a URL.
    pub fn directory(&self) -> Option<&Path> {
        (!is_url(&self.context)).then(|| Path::new(&self.context))
    }

    /// Returns the stage that is built, unless that is the last one.
    pub(super) fn target(&self) -> Option<&str> {
        let target = self.options.iter().find(|(option, _)| *option == "target");
        target.map(|(_, stage)| stage.as_str()).filter(|stage| !stage.is_empty())
    }

    /// Returns the names and sources of its `additional_contexts`, except the [service contexts](Self::service_contexts).
    pub fn list_contexts(&self) -> impl Iterator<Item = (&str, &str)> {
        let contexts = self.options.iter().filter(|(option, _)| *option == "build-context");
        contexts.filter_map(|(_, value)| value.split_once('='))
    }

    /// Returns the text of its Dockerfile with images in place of the [service contexts](Self::service_contexts). Any
    /// builder can run that, also one without named contexts.
    pub fn insert_images(
        &self,
        dockerfile: &str,
        mut name_image: impl FnMut(&ServiceImage) -> String,
    ) -> String {
        let mut text = dockerfile.to_owned();
        for Reference { span, name, .. } in
            find_references(dockerfile, &self.arguments).into_iter().rev()
        {
            let mut contexts = self.service_contexts.iter();
            if let Some((_, image)) = contexts.find(|(own, _)| with_tag(own) == with_tag(&name)) {
                text.replace_range(span, &name_image(image));
            }
        }
        text
    }
}

// Arguments may be secret.
impl fmt::Debug for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Build").field("directory", &self.directory()).finish_non_exhaustive()
    }
}

pub(super) fn parse_build(
    cursor: &Cursor<'_>,
    image: &str,
    platform: Option<&str>,
    secrets: &BTreeMap<String, Object>,
    context: &LoadContext<'_>,
) -> Option<Build> {
    let mut build = Build { dockerfile: "Dockerfile".into(), ..Build::default() };
    build.platform = platform.map(str::to_owned);
    build.tags.extend((!image.is_empty()).then(|| image.to_owned()));
    let written = match scalar_text(cursor.node) {
        Some(directory) => Some(directory.to_owned()),
        None => {
            let mut fields = cursor.fields()?;
            let written = fields.take_word("context").and_then(|cursor| cursor.text());
            parse_keys(fields, &mut build, secrets, context);
            written
        }
    };
    build.context = anchor_context(written.as_deref().unwrap_or("."), context);
    if let Some(directory) = build.directory() {
        if !directory.is_dir() {
            return cursor.report(format!("directory {} not found", directory.display()), "");
        }
        // The only other spelling that docker accepts.
        let is_lower =
            build.dockerfile == Path::new("Dockerfile") && directory.join("dockerfile").is_file();
        let file = directory.join(&build.dockerfile);
        match build.inline.is_some() || file.is_file() {
            true => {}
            false if is_lower => build.dockerfile = "dockerfile".into(),
            false => {
                return cursor.report(
                    format!("{} not found", file.display()),
                    "create it, or set `dockerfile`",
                );
            }
        }
    }
    Some(build)
}

fn parse_keys(
    mut fields: Fields<'_>,
    build: &mut Build,
    secrets: &BTreeMap<String, Object>,
    context: &LoadContext<'_>,
) {
    let mut text = |key| fields.take_word(key).and_then(|cursor| cursor.text());
    build.inline = text("dockerfile_inline");
    if let Some(path) = text("dockerfile") {
        build.dockerfile = path.into();
    }
    build.tags.extend(list_values(fields.take("tags")));
    for argument in list_values(fields.take("args")) {
        let pair = argument.split_once('=');
        let pair = pair.or_else(|| Some((&argument, context.environment.get(&argument)?)));
        build.arguments.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    for (key, option) in OPTIONS {
        for value in list_values(fields.take_word(key)) {
            let value = match (key, value.split_once('=')) {
                ("additional_contexts", Some((name, path))) if named_service(path).is_some() => {
                    // Completed once all services are known.
                    let service = named_service(path).unwrap_or_default().to_owned();
                    build
                        .service_contexts
                        .insert(name.into(), ServiceImage { service, image: String::new() });
                    continue;
                }
                ("extra_hosts", Some((name, address))) => format!("{name}:{address}"),
                ("ssh" | "additional_contexts", Some((name, path))) => {
                    format!("{name}={}", anchor_context(path, context))
                }
                _ => value,
            };
            build.options.push((option, value));
        }
    }
    for (key, option) in [("no_cache", "no-cache"), ("pull", "pull")] {
        if fields.take(key).and_then(|cursor| cursor.boolean()) == Some(true) {
            build.options.push((option, "true".into()));
        }
    }
    let references = fields.take("secrets").and_then(|cursor| cursor.items()).unwrap_or_default();
    build.secrets = references.iter().filter_map(|cursor| parse_secret(cursor, secrets)).collect();
    for limit in fields.take("ulimits").and_then(|cursor| cursor.members()).unwrap_or_default() {
        let limit =
            parse_ulimit(limit).map(|one| format!("{}={}:{}", one.name, one.soft, one.hard));
        build.options.extend(limit.map(|limit| ("ulimit", limit)));
    }
    fields.ignore(
        &["platforms"],
        "images are built for the service's `platform`, or that of the nodes",
    );
    const UNSUPPORTED: &str = "skep does not support it in builds";
    fields.ignore_if("privileged", UNSUPPORTED, |cursor| {
        context.options.unsupported == Unsupported::Ignored || cursor.boolean() == Some(false)
    });
    fields.end(|_| Some((UNSUPPORTED, "use `entitlements: [security.insecure]`")));
}

fn parse_secret(
    cursor: &Cursor<'_>,
    declared: &BTreeMap<String, Object>,
) -> Option<(String, Data)> {
    let source = cursor.below("source").text()?;
    let id = cursor.node.get("target").and_then(scalar_text).unwrap_or(&source);
    match declared.get(&source).and_then(|object| object.data.clone()) {
        Some(data) => Some((id.to_owned(), data)),
        None => cursor.report(
            format!("secret `{source}` has no data on this host"),
            "declare it at the top level, with `file` or `environment`",
        ),
    }
}

fn anchor_context(written: &str, context: &LoadContext<'_>) -> String {
    if is_url(written) { written.to_owned() } else { context.absolute(written) }
}

/// Returns a single value, the members of a list, or those of a mapping as `KEY=VALUE`.
pub(super) fn list_values(cursor: Option<Cursor<'_>>) -> Vec<String> {
    let Some(cursor) = cursor else { return Vec::new() };
    match cursor.node.content {
        Content::Scalar { .. } => cursor.text().into_iter().collect(),
        Content::List(_) => cursor.items().iter().flatten().filter_map(Cursor::text).collect(),
        Content::Map(_) => {
            let members = cursor.members().into_iter().flatten();
            let pairs = members.filter_map(|(entry, value)| match value.node.is_null() {
                true => Some(entry.key.clone()),
                false => Some(format!("{}={}", entry.key, value.text()?)),
            });
            pairs.collect()
        }
    }
}
