//! An image of an engine, with its origin and age as far as the engine's store tells them.

use jiff::Timestamp;
use serde_json::Value;
use skep_engine::{ApiVersion, Engine, EngineError, image::Content};
use skep_service::api::clean_path;
use tokio_util::sync::CancellationToken;

use crate::digests::short_digest;

/// From this version on (Engine 29.2), containerd's store reports the pulls and builds of an image as its `Identity`.
const IDENTITY_API: ApiVersion = ApiVersion { major: 1, minor: 53 };

/// An image of an engine.
#[derive(Debug, Clone)]
pub(crate) struct FoundImage {
    pub(super) engine: Engine,
    pub(super) id: String,
    pub(crate) architecture: String,
    /// Equal in all engines that have it, unlike the ID.
    pub(crate) digest: String,
    pub(crate) has_health_check: bool,
    /// The paths that it declares with `VOLUME`.
    pub(crate) volumes: Vec<String>,
    /// Whether it came from a registry, or went to one. `None` if the engine does not tell.
    pub(crate) is_published: Option<bool>,
    /// When a build or a user last gave it a name. That it was sent to a node, or pulled there, does not count.
    pub(super) named: Option<Timestamp>,
    /// The engine's own time for that, which containerd's store also sets when it loads or pulls.
    tagged: Option<Timestamp>,
    created: Option<Timestamp>,
}

impl FoundImage {
    pub(crate) async fn find(
        engine: &Engine,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, EngineError> {
        match engine.get_json(&format!("/images/{name}/json"), &[], cancel).await {
            Err(error) if matches!(error.api(), Some((400 | 404, _))) => Ok(None),
            found => Ok(Some(Self::parse(engine, engine.api_version(), &found?))),
        }
    }

    /// The same for this host's engine, where only the user loads and pulls: so that counts as naming, if it is known.
    pub(crate) async fn find_on_host(
        engine: &Engine,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<Option<Self>, EngineError> {
        let found = Self::find(engine, name, cancel).await?;
        Ok(found.map(|image| Self { named: image.tagged, ..image }))
    }

    fn parse(engine: &Engine, version: ApiVersion, found: &Value) -> Self {
        let text = |path| found.pointer(path).and_then(Value::as_str).unwrap_or_default();
        let has = |path| found.pointer(path).is_some();
        let layers = serde_json::from_value(found["RootFS"]["Layers"].clone()).unwrap_or_default();
        let content = Content::new(text("/Architecture"), layers, &found["Config"]);
        let tagged = text("/Metadata/LastTagTime").parse().ok();
        let created = text("/Created").parse().ok();
        // containerd's store lists the ID as the digest of every name, whether or not a registry has it.
        let mut digests = found["RepoDigests"].as_array().into_iter().flatten();
        let is_in_containerd = digests.any(|digest| {
            digest
                .as_str()
                .and_then(|one| one.split_once('@'))
                .is_some_and(|one| one.1 == text("/Id"))
        });
        let is_built = has("/Identity/Build/0") || !text("/Parent").is_empty();
        let (is_published, named) = match (is_in_containerd, version >= IDENTITY_API) {
            (false, _) => (Some(has("/RepoDigests/0")), tagged),
            (true, true) => (Some(has("/Identity/Pull/0")), tagged.filter(|_| is_built)),
            // BuildKit leaves no trace here, so any image may have been built on this engine.
            (true, false) => (None, if is_built { tagged } else { created }),
        };
        Self {
            engine: engine.clone(),
            id: text("/Id").into(),
            architecture: text("/Architecture").into(),
            digest: short_digest(content.to_canonical_json()),
            has_health_check: text("/Config/Healthcheck/Test/0").starts_with("CMD"),
            volumes: Vec::from_iter(
                found["Config"]["Volumes"]
                    .as_object()
                    .into_iter()
                    .flat_map(|all| all.keys().map(|path| clean_path(path))),
            ),
            is_published,
            named,
            tagged,
            created,
        }
    }

    /// Takes the digest of the copy with the same ID, if there is one. Engines before 25 omit a health check's
    /// `StartInterval`, so an old engine of this host describes such an image differently than the nodes do.
    pub(crate) fn with_digest_of(self, copies: &[Self]) -> Self {
        match copies.iter().find(|copy| copy.id == self.id) {
            Some(copy) => Self { digest: copy.digest.clone(), ..self },
            None => self,
        }
    }

    /// Returns since when its name means it. A build from the cache names an old image.
    pub(crate) fn current_since(&self) -> Option<Timestamp> {
        self.named.max(self.created)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_engine::fake::FakeEngine;

    use super::*;

    const CREATED: &str = "2026-01-01T00:00:00Z";
    const TAGGED: &str = "2026-02-02T00:00:00Z";

    #[tokio::test]
    async fn an_image_has_one_digest_even_if_an_old_engine_omits_a_field() {
        let fake = FakeEngine::start([("GET /_ping", vec![(200, json!("OK"))])]).await;
        let parse = |id: &str, check: Value| {
            let answer = json!({"Id": id, "Config": {"Healthcheck": check}});
            FoundImage::parse(&fake.engine, ApiVersion { major: 1, minor: 41 }, &answer)
        };
        let copies = [parse("a", json!({"Interval": 2, "StartInterval": 1}))];
        let on_host = |id| parse(id, json!({"Interval": 2})).with_digest_of(&copies).digest;
        assert_eq!(on_host("a"), copies[0].digest);
        assert_ne!(on_host("b"), copies[0].digest);
    }

    #[tokio::test]
    async fn a_load_into_containerds_store_is_neither_a_pull_nor_a_build() {
        let own = json!(["app@sha256:id"]);
        let cases = [
            (45, json!({"RepoDigests": []}), Some(false), TAGGED),
            (45, json!({"RepoDigests": ["app@sha256:manifest"]}), Some(true), TAGGED),
            (45, json!({"RepoDigests": own}), None, CREATED),
            (45, json!({"RepoDigests": own, "Parent": "sha256:step"}), None, TAGGED),
            (53, json!({"RepoDigests": own}), Some(false), CREATED),
            (53, json!({"RepoDigests": own, "Identity": {"Pull": [{}]}}), Some(true), CREATED),
            (53, json!({"RepoDigests": own, "Identity": {"Build": [{}]}}), Some(false), TAGGED),
        ];
        for (minor, mut answer, is_published, since) in cases {
            answer["Id"] = "sha256:id".into();
            answer["Created"] = CREATED.into();
            answer["Metadata"] = json!({"LastTagTime": TAGGED});
            let fake =
                FakeEngine::start([("GET /images/app/json", vec![(200, answer.clone())])]).await;
            let image = FoundImage::parse(&fake.engine, ApiVersion { major: 1, minor }, &answer);
            assert_eq!(image.is_published, is_published, "{answer}");
            assert_eq!(image.current_since(), since.parse().ok(), "{answer}");
            let on_host =
                FoundImage::find_on_host(&fake.engine, "app", &CancellationToken::new()).await;
            assert_eq!(on_host.unwrap().unwrap().current_since(), TAGGED.parse().ok(), "{answer}");
        }
    }
}
