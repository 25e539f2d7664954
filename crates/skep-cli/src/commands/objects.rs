//! `skep secret …`, `skep config …`: the same commands as docker's.

use std::path::Path;

use secrecy::SecretSlice;
use skep_model::natural;
use skep_read::limit;
use skep_service::{
    Services,
    find::find,
    objects::{NewObject, Object, ObjectKind},
};
use tokio_util::sync::CancellationToken;

use super::{inspect::Inspected, print_list, print_text};
use crate::{
    args::objects::{Config, CreateObject, InspectObjects, LsObjects, Objects, Secret},
    context::Context,
    failure::Failure,
    filters, input,
    screens::{go_types, object_pretty, objects_ls},
};

pub(super) async fn run_secret(context: &Context, command: Secret) -> Result<(), Failure> {
    let kind = ObjectKind::Secret;
    match command {
        Secret::Create { create: new, driver } => create_object(context, kind, new, driver).await,
        Secret::File(command) => Box::pin(super::encrypted::run(context, command)).await,
        Secret::Ls(args) => list_objects(context, kind, &args).await,
        Secret::Inspect(args) => inspect_objects(context, kind, &args).await,
        Secret::Rm(names) => remove_objects(context, kind, &names).await,
    }
}

pub(super) async fn run_config(context: &Context, command: Config) -> Result<(), Failure> {
    let kind = ObjectKind::Config;
    match command {
        Config::Create { create: new } => create_object(context, kind, new, None).await,
        Config::Ls(args) => list_objects(context, kind, &args).await,
        Config::Inspect(args) => inspect_objects(context, kind, &args).await,
        Config::Rm(names) => remove_objects(context, kind, &names).await,
    }
}

async fn create_object(
    context: &Context,
    kind: ObjectKind,
    args: CreateObject,
    driver: Option<String>,
) -> Result<(), Failure> {
    let data = match &args.file {
        Some(file) => read_content(file, kind, &context.cancel).await?,
        None if driver.is_some() => SecretSlice::from(Vec::new()),
        None => {
            return Err(Failure::usage(format!(
                "missing content for {} {}",
                kind.kind(),
                args.name
            ))
            .with_fix("name a file, or use - for standard input"));
        }
    };
    let new = NewObject {
        name: args.name,
        labels: args.label,
        data,
        driver,
        template_driver: args.template_driver,
    };
    let services = Services::new(&context.manager().await?);
    let id = services.create_object(kind, &new, &context.cancel).await?;
    print_text(&format!("{id}\n"))
}

/// Content from a file or standard input, up to the swarm's limit.
async fn read_content(
    file: &Path,
    kind: ObjectKind,
    cancel: &CancellationToken,
) -> Result<SecretSlice<u8>, Failure> {
    let limit = match kind {
        ObjectKind::Secret => limit::SECRET,
        ObjectKind::Config => limit::CONFIG,
    };
    let bytes = input::read(file, limit, cancel).await?;
    if bytes.is_empty() {
        return Err(Failure::usage(format!("{}: empty content", file.display())));
    }
    Ok(SecretSlice::from(bytes))
}

async fn list_objects(
    context: &Context,
    kind: ObjectKind,
    args: &LsObjects,
) -> Result<(), Failure> {
    let filters = filters::parse(&args.filter, &filters::OBJECTS)?;
    let services = Services::new(&context.manager().await?);
    let mut all = services.objects(kind, &filters, &context.cancel).await?;
    all.sort_by(|one, other| natural(&one.spec.name, &other.spec.name));
    let list = match kind {
        ObjectKind::Secret => &objects_ls::SECRETS,
        ObjectKind::Config => &objects_ls::CONFIGS,
    };
    let now = context.now();
    let fields = |one: &Object| objects_ls::row_fields(one, kind, now);
    print_list(list, &args.listing, &all, fields, |one| objects_ls::row_json(one, kind))
}

async fn inspect_objects(
    context: &Context,
    kind: ObjectKind,
    args: &InspectObjects,
) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let all = services.objects(kind, &[], &context.cancel).await?;
    let mut inspected = Inspected::default();
    for name in &args.objects.names {
        match find(kind.kind(), &all, name) {
            Ok(one) => {
                let object = services.inspect_object(kind, &one.id, &context.cancel).await?;
                inspected.found.push(object);
            }
            Err(error) => inspected.missing.push(error.to_string()),
        }
    }
    let of = match kind {
        ObjectKind::Secret => &go_types::SECRET,
        ObjectKind::Config => &go_types::CONFIG,
    };
    inspected.print(&args.how.format(), of, |all| {
        all.iter().map(|object| object_pretty::format_object(object, kind)).collect()
    })
}

async fn remove_objects(
    context: &Context,
    kind: ObjectKind,
    names: &Objects,
) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let targets = services.find_objects(kind, &names.names, &context.cancel).await?;
    for (place, (one, name)) in targets.iter().zip(&names.names).enumerate() {
        let removed = services.remove_object(kind, &one.id, &context.cancel).await;
        removed.map_err(|error| Failure::partly(error, place))?;
        print_text(&format!("{name}\n"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Exit;

    #[tokio::test]
    async fn what_cannot_be_kept_is_refused_before_a_manager_is_asked() {
        let cancel = CancellationToken::new();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("data");
        std::fs::write(&file, "").unwrap();
        let (secret, config) = (ObjectKind::Secret, ObjectKind::Config);
        let error = read_content(&file, secret, &cancel).await.unwrap_err();
        assert!(error.message.text.ends_with("empty content"), "{error:?}");
        for (kind, most) in [(secret, 511_999), (config, 1_023_999)] {
            std::fs::write(&file, vec![b'x'; most + 1]).unwrap();
            let error = read_content(&file, kind, &cancel).await.unwrap_err();
            assert!(
                error
                    .message
                    .text
                    .contains(&format!("has {} bytes; the limit is {most}", most + 1))
            );
            std::fs::write(&file, vec![b'x'; most]).unwrap();
            assert!(read_content(&file, kind, &cancel).await.is_ok());
        }
        let missing = read_content(&directory.path().join("none"), secret, &cancel).await;
        assert_eq!(missing.unwrap_err().exit, Exit::Usage);
    }
}
