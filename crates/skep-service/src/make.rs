//! Create, update, roll back and remove services.
//!
//! Everything is checked first: names are resolved to IDs, ports are compared with other services,
//! and the image is looked up at its registry. Then one request is sent.

use serde::Deserialize;
use serde_json::{Value, json};
use skep_engine::{ApiVersion, EngineError};
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, PublishedPort, Service, Version},
    change::{diff_specs, force_update, is_ignored_placement},
    error::ServiceError,
    job_labels::has_schedule,
    kind::Kind,
    objects::ObjectKind,
    spec::{
        Mount, Options, Removals, Resolved, ServiceCreate, ServiceUpdate, SpecError, image,
        port::Claims,
    },
};

/// Maximum number of attempts if other clients change the same service.
const TRIES: u32 = 10;

/// When to look up an image at its registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Resolve {
    /// Looked up, so that all tasks use the same content.
    #[default]
    Registry,
    /// Not looked up: each node resolves the image itself.
    Never,
}

/// A created or updated service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Made {
    pub id: Id,
    /// Warnings of the engine, and docker's about the image.
    pub warnings: Vec<String>,
}

/// A change of a service's JSON.
pub type Change<'a> = &'a mut (dyn FnMut(&mut Value) -> Result<(), SpecError> + Send);

impl Services {
    /// Creates a service. Creates nothing if a referenced object is missing, another service
    /// publishes one of its ports, or the registry does not have the image.
    ///
    /// # Errors
    /// [`ServiceError::Spec`], [`ServiceError::Unknown`], [`ServiceError::PortInUse`],
    /// [`ServiceError::NoImage`], [`ServiceError::Engine`].
    pub async fn create(
        &self,
        service: &ServiceCreate,
        resolve: Resolve,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        self.check_version(&service.options)?;
        let none = Removals::default();
        let resolved = self.resolve(&service.options, &none, cancel).await?;
        let mut spec = service.spec(&resolved)?;
        self.swapping.write(&mut spec);
        self.data_edit.apply(&mut spec);
        if self.is_unconfined {
            spec["TaskTemplate"]["ContainerSpec"]["Privileges"]["SELinuxContext"]["Disable"] =
                true.into();
        }
        self.check_ports(None, service.options.ports(), cancel).await?;
        let mut warnings = Vec::new();
        if resolve == Resolve::Registry {
            warnings.extend(self.pin(&mut spec, cancel).await?);
        }
        let mut made = self.create_from(&spec, cancel).await?;
        made.warnings.extend(warnings);
        Ok(made)
    }

    /// Creates a service from its JSON, unchanged.
    pub(crate) async fn create_from(
        &self,
        spec: &Value,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        let action = "create the service";
        let (id, answer) = self.post_new("/services/create", spec, action, "ID", cancel).await?;
        Ok(Made { id, warnings: parse_warnings(&answer) })
    }

    /// Creates an object. Returns the response, and the ID in its `field`.
    pub(crate) async fn post_new(
        &self,
        path: &str,
        body: &Value,
        action: &'static str,
        field: &'static str,
        cancel: &CancellationToken,
    ) -> Result<(Id, Value), ServiceError> {
        let answer = self.engine.post_json(path, &[], body, cancel).await;
        let answer: Value = answer.map_err(ServiceError::of(action))?;
        let id = answer[field].as_str().ok_or(ServiceError::Answer { action, field })?;
        Ok((Id::new(id), answer))
    }

    /// Updates a service. If another client updated it meanwhile, the change is applied to the
    /// newer version.
    ///
    /// # Errors
    /// As [`Services::create`]; [`ServiceError::OutOfSequence`].
    pub async fn update(
        &self,
        service: &Service,
        update: &ServiceUpdate,
        resolve: Resolve,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        self.check_version(&update.options)?;
        let resolved = self.resolve(&update.options, &update.remove, cancel).await?;
        self.check_ports(Some(&service.id), update.options.ports(), cancel).await?;
        // Before the registry is queried, so that invalid requests fail at once.
        let mut spec = self.fetch_raw(&service.id, cancel).await?.spec;
        update.apply(&mut spec, &resolved)?;
        let mut warnings = Vec::new();
        let mut pinned = None;
        if update.image.is_some() && resolve == Resolve::Registry {
            warnings.extend(self.pin(&mut spec, cancel).await?);
            let task = &spec["TaskTemplate"];
            let platforms = task["Placement"]["Platforms"].clone();
            // Look up the image only once, because a retry must use the same digest.
            pinned = Some((task["ContainerSpec"]["Image"].clone(), platforms));
        }
        let mut change = |spec: &mut Value| {
            let before = spec.clone();
            update.apply(spec, &resolved)?;
            self.swapping.write(spec);
            if let Some((image, platforms)) = &pinned {
                set_image(spec, image, platforms);
            }
            if is_ignored_placement(&diff_specs(&before, spec)) {
                force_update(spec);
            }
            Ok(())
        };
        let mut made = self.change(&service.id, &mut change, cancel).await?;
        made.warnings.extend(warnings);
        Ok(made)
    }

    /// Returns the specification that [`update`](Self::update) would give a service, without looking up its image.
    ///
    /// # Errors
    /// As [`update`](Self::update).
    #[doc(hidden)]
    pub async fn preview_update(
        &self,
        service: &Id,
        update: &ServiceUpdate,
        cancel: &CancellationToken,
    ) -> Result<Value, ServiceError> {
        let resolved = self.resolve(&update.options, &update.remove, cancel).await?;
        let mut spec = self.fetch_raw(service, cancel).await?.spec;
        update.apply(&mut spec, &resolved)?;
        Ok(spec)
    }

    /// Changes a service's JSON with `change`, which is called again if another client was faster.
    /// Keeps the service's registry credentials.
    ///
    /// # Errors
    /// Errors of `change`; [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    #[doc(hidden)]
    pub async fn change(
        &self,
        service: &Id,
        change: Change<'_>,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        let mut query = Vec::new();
        if !self.engine.has_registry_auth() {
            query.push(("registryAuthFrom", "spec"));
        }
        self.post_in_sequence(service, &query, change, cancel).await
    }

    /// Changes a service's number of tasks.
    ///
    /// # Errors
    /// As [`ServiceUpdate::can_scale`]; [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    pub async fn scale(
        &self,
        service: &Id,
        count: u64,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        self.change(service, &mut |spec| ServiceUpdate::scale(spec, count), cancel).await
    }

    /// Rolls a service back to its previous version.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], also without a previous version; [`ServiceError::OutOfSequence`].
    pub async fn roll_back(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        let found =
            self.engine.get_json::<Value>(&format!("/services/{service}"), &[], cancel).await;
        let found = found.map_err(ServiceError::of("read the service"))?;
        // Swarm's own rollback would start a run of a scheduled job.
        let of_job = found.get("PreviousSpec").filter(|spec| has_schedule(spec)).cloned();
        if let Some(previous) = crate::rollback::correct_previous_spec(found).or(of_job) {
            return self.replace_spec(service, &previous, cancel).await;
        }
        let query = [("rollback", "previous")];
        self.post_in_sequence(service, &query, &mut |_| Ok(()), cancel).await
    }

    /// Gives a service the JSON of a `ServiceSpec`.
    ///
    /// # Errors
    /// [`ServiceError::Engine`], [`ServiceError::OutOfSequence`].
    pub async fn replace_spec(
        &self,
        service: &Id,
        new: &Value,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        let mut replace = |spec: &mut Value| {
            spec.clone_from(new);
            Ok(())
        };
        self.change(service, &mut replace, cancel).await
    }

    /// Removes a service with its tasks.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn remove(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let removed = self.engine.delete(&format!("/services/{service}"), &[], cancel).await;
        removed.map_err(ServiceError::of("remove the service"))
    }

    /// Posts a service's JSON after `change`; retries on the newer version if another client was faster.
    async fn post_in_sequence(
        &self,
        service: &Id,
        query: &[(&str, &str)],
        change: Change<'_>,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        for _ in 0..TRIES {
            let RawService { version, mut spec } = self.fetch_raw(service, cancel).await?;
            let old = spec.clone();
            change(&mut spec)?;
            self.data_edit.apply(&mut spec);
            let warning =
                Box::pin(self.prepare_job_update(service, &old, &mut spec, cancel)).await?;
            match self.post_update(service, version, query, &spec, cancel).await {
                Err(error) if is_out_of_sequence(&error) => {}
                ended => {
                    let mut made = ended?;
                    made.warnings.extend(warning);
                    return Ok(made);
                }
            }
        }
        Err(ServiceError::OutOfSequence { service: service.to_string(), times: TRIES })
    }

    async fn post_update(
        &self,
        service: &Id,
        version: Version,
        query: &[(&str, &str)],
        spec: &Value,
        cancel: &CancellationToken,
    ) -> Result<Made, ServiceError> {
        let version = version.index.to_string();
        let mut all = vec![("version", version.as_str())];
        all.extend(query);
        let path = format!("/services/{service}/update");
        let answer = self.engine.post_json(&path, &all, spec, cancel).await;
        let answer = answer.map_err(ServiceError::of("update the service"))?;
        Ok(Made { id: service.clone(), warnings: parse_warnings(&answer) })
    }

    pub(crate) async fn fetch_raw(
        &self,
        service: &Id,
        cancel: &CancellationToken,
    ) -> Result<RawService, ServiceError> {
        let raw = self.engine.get_json(&format!("/services/{service}"), &[], cancel).await;
        raw.map_err(ServiceError::of("read the service"))
    }

    /// The IDs of the networks, secrets and configs in the options.
    ///
    /// # Errors
    /// [`ServiceError::Unknown`] for the first missing one; [`ServiceError::Engine`].
    pub(crate) async fn resolve(
        &self,
        options: &Options,
        remove: &Removals,
        cancel: &CancellationToken,
    ) -> Result<Resolved, ServiceError> {
        let mut resolved = Resolved::default();
        let named = options.networks.iter().map(|one| &one.network).chain(&remove.networks);
        for name in named {
            if !resolved.networks.contains_key(name) {
                let id = self.network_id(name, cancel).await?;
                resolved.networks.insert(name.clone(), id);
            }
        }
        if !options.secrets.is_empty() {
            let all = self.objects(ObjectKind::Secret, &[], cancel).await?;
            for file in &options.secrets {
                let id = by_name(Kind::Secret, &all, &file.source)?;
                resolved.secrets.insert(file.source.clone(), id);
            }
        }
        let mut configs: Vec<&str> = options.configs.iter().map(|file| &*file.source).collect();
        if let Some(crate::spec::CredentialSpec::Config(name)) = &options.credential_spec {
            configs.push(name);
        }
        if !configs.is_empty() {
            let all = self.objects(ObjectKind::Config, &[], cancel).await?;
            for name in configs {
                let id = by_name(Kind::Config, &all, name)?;
                resolved.configs.insert(name.into(), id);
            }
        }
        Ok(resolved)
    }

    async fn network_id(
        &self,
        name: &str,
        cancel: &CancellationToken,
    ) -> Result<String, ServiceError> {
        let unknown = || ServiceError::Unknown { kind: Kind::Network, name: name.into() };
        if name.contains('/') || !fits_a_path(name) {
            return Err(unknown());
        }
        let path = format!("/networks/{name}");
        let found: Result<Value, _> =
            self.engine.get_json(&path, &[("scope", "swarm")], cancel).await;
        let action = "find the network";
        match found {
            Ok(network) => network["Id"]
                .as_str()
                .map(str::to_owned)
                .ok_or(ServiceError::Answer { action, field: "Id" }),
            Err(error) if error.api().is_some_and(|(status, _)| status == 404) => Err(unknown()),
            Err(error) => Err(ServiceError::of(action)(error)),
        }
    }

    /// Rejects ports that a service other than `own` publishes.
    pub(crate) async fn check_ports(
        &self,
        own: Option<&Id>,
        ports: impl Iterator<Item = PublishedPort>,
        cancel: &CancellationToken,
    ) -> Result<(), ServiceError> {
        let wanted: Vec<_> = ports.filter(|port| port.published_port != 0).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        for service in self.list(cancel).await? {
            if own == Some(&service.id) {
                continue;
            }
            // Requested ports count immediately, ports chosen by the swarm once they are assigned.
            let asked = service.spec.endpoint_spec.iter().flat_map(|spec| &spec.ports);
            let theirs: Claims = service.endpoint.ports.iter().chain(asked).collect();
            if let Some(port) = wanted.iter().find(|port| theirs.collides(port)) {
                return Err(ServiceError::PortInUse {
                    port: port.published_port,
                    protocol: port.protocol.to_string(),
                    service: service.spec.name.clone(),
                });
            }
        }
        Ok(())
    }

    /// Looks up the image's digest at its registry, and writes it into `spec`, with the image's
    /// platforms. If the registry does not respond, keeps the image and returns docker's warning.
    /// The same applies if the registry rejects the image, but this manager has it, because other
    /// nodes may have it, too.
    ///
    /// # Errors
    /// [`ServiceError::NoImage`], if the registry does not have the image;
    /// [`ServiceError::Engine`], only on cancellation.
    pub(crate) async fn pin(
        &self,
        spec: &mut Value,
        cancel: &CancellationToken,
    ) -> Result<Option<String>, ServiceError> {
        let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default();
        let image = image.to_owned();
        let action = "look up the image at its registry";
        let warning = Some(image::digest_warning(&image));
        if image::is_id(&image) {
            return Ok(None);
        }
        if !fits_a_path(&image) {
            // An invalid image name, which the engine will report.
            return Ok(warning);
        }
        let path = format!("/distribution/{image}/json");
        let answer: Result<Value, _> = self.engine.get_json(&path, &[], cancel).await;
        match answer {
            Ok(answer) => {
                let Some((pinned, platforms)) = image::pin_to_digest(&image, &answer) else {
                    return Ok(warning);
                };
                let platform = |one: &crate::api::Platform| json!({ "Architecture": one.architecture, "OS": one.os });
                let platforms = platforms.iter().map(platform).collect();
                set_image(spec, &pinned.into(), &Value::Array(platforms));
                Ok(None)
            }
            Err(error @ EngineError::Cancelled { .. }) => Err(ServiceError::of(action)(error)),
            Err(error) if is_timeout(&error) => {
                let registry = image::registry(&image);
                let advice = self.advise_image_id(&image, cancel).await;
                Ok(Some(format!(
                    "registry {registry} does not respond, so {image} has no digest, and each task waits for it{}",
                    advice.map(|advice| format!("; {advice}")).unwrap_or_default()
                )))
            }
            Err(error) => {
                let Some((message, denied)) = registry_refusal(&error) else { return Ok(warning) };
                let here = format!("/images/{image}/json");
                let here: Result<Value, _> = self.engine.get_json(&here, &[], cancel).await;
                match here {
                    Ok(_) => Ok(warning),
                    Err(_) => Err(ServiceError::NoImage { image, message, denied }),
                }
            }
        }
    }

    /// Rejects fields that the engine would ignore silently.
    fn check_version(&self, options: &Options) -> Result<(), SpecError> {
        let found = self.engine.api_version();
        let mounts = |asks: fn(&Mount) -> Option<bool>| {
            options.mounts.iter().any(|mount| asks(mount) == Some(true))
        };
        let subpath = |mount: &Mount| Some(mount.volume_options.as_ref()?.subpath.is_some());
        let writable = |mount: &Mount| mount.bind_options.as_ref()?.read_only_non_recursive;
        let readonly = |mount: &Mount| mount.bind_options.as_ref()?.read_only_force_recursive;
        let asked = [
            ("--health-start-interval", 44, options.health.start_interval.is_some()),
            ("--oom-score-adj", 46, options.oom_score_adj.is_some()),
            ("--memory-swap", 52, self.swapping.swap.is_some()),
            ("--memory-swappiness", 52, self.swapping.swappiness.is_some()),
            ("volume-subpath", 45, mounts(subpath)),
            ("bind-recursive=writable", 44, mounts(writable)),
            ("bind-recursive=readonly", 44, mounts(readonly)),
        ];
        for (option, minor, is_asked) in asked {
            let needed = ApiVersion { major: 1, minor };
            if is_asked && found < needed {
                return Err(SpecError::Api { option, needed, found });
            }
        }
        Ok(())
    }
}

/// A service as the engine has it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct RawService {
    version: Version,
    pub(crate) spec: Value,
}

/// Whether a name can be used in a request's path without escaping. All names that the engine
/// accepts can.
fn fits_a_path(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/@".contains(&byte);
    !name.is_empty() && name.bytes().all(fits)
}

fn set_image(spec: &mut Value, image: &Value, platforms: &Value) {
    let task = &mut spec["TaskTemplate"];
    task["ContainerSpec"]["Image"] = image.clone();
    if platforms.as_array().is_some_and(|list| !list.is_empty()) {
        task["Placement"]["Platforms"] = platforms.clone();
    }
}

fn by_name(kind: Kind, all: &[crate::objects::Object], name: &str) -> Result<String, ServiceError> {
    let found = all.iter().find(|one| one.spec.name == name);
    found
        .map(|one| one.id.to_string())
        .ok_or_else(|| ServiceError::Unknown { kind, name: name.into() })
}

fn parse_warnings(answer: &Value) -> Vec<String> {
    // `Warnings` of both responses; `create` of old engines has one `Warning`.
    let list = answer["Warnings"].as_array().map(Vec::as_slice).unwrap_or_default();
    list.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn is_out_of_sequence(error: &ServiceError) -> bool {
    let ServiceError::Engine { source, .. } = error else { return false };
    source.api().is_some_and(|(_, message)| message.contains("update out of sequence"))
}

/// Whether the engine's request to the registry has timed out.
fn is_timeout(error: &EngineError) -> bool {
    let words = ["Client.Timeout", "TLS handshake timeout", "context deadline exceeded"];
    error.api().is_some_and(|(_, message)| words.iter().any(|word| message.contains(word)))
}

/// The registry's message, if the registry rejected the request, and whether credentials may help.
pub(crate) fn registry_refusal(error: &EngineError) -> Option<(String, bool)> {
    let (status, message) = error.api()?;
    let denied = matches!(status, 401 | 403);
    // Other 404 responses come from an engine without this endpoint. All other errors between the
    // engine and its registry have the status 500.
    (denied || (status == 404 && message.contains("unknown"))).then(|| (message.to_owned(), denied))
}
