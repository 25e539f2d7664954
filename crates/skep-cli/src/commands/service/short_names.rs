//! Names in the directory of a cluster file: `web` for the service `shop_web`, and none for the stack.

use skep_service::{
    Kind, ServiceError, Services,
    api::{Id, Service},
    find::find,
    stack::NAMESPACE_LABEL,
};

use super::task::split_task;
use crate::{
    args::{file::FileSelection, service::Service as Verb},
    commands::file::open_with_file,
    context::Context,
    failure::Failure,
};

/// The stacks of the nearest cluster file, if it describes the command's cluster.
pub(in crate::commands) fn list_project_stacks(context: &Context) -> Vec<String> {
    if crate::cluster_name::find_file().is_none() {
        return Vec::new();
    }
    // Full names work with `--engine`, and beside a file that is being edited.
    let file = open_with_file(context, &FileSelection::default()).ok().and_then(|(_, file)| file);
    file.map(|file| file.content().stack.keys().cloned().collect()).unwrap_or_default()
}

/// The named stack, else those of the cluster file.
pub(in crate::commands) fn choose_stacks(
    context: &Context,
    named: Option<String>,
) -> Result<Vec<String>, Failure> {
    let stacks = named.map_or_else(|| list_project_stacks(context), |stack| vec![stack]);
    if !stacks.is_empty() {
        return Ok(stacks);
    }
    if context.global.engine.is_none() && crate::cluster_name::find_file().is_some() {
        // An invalid file or a missing cluster is the better explanation.
        open_with_file(context, &FileSelection::default())?;
    }
    Err(Failure::usage("missing stack name").with_fix("`skep stack ls` lists the stacks"))
}

/// The named stack, else the only one of the cluster file.
pub(in crate::commands) fn choose_stack(
    context: &Context,
    named: Option<String>,
) -> Result<String, Failure> {
    match <[_; 1]>::try_from(choose_stacks(context, named)?) {
        Ok([only]) => Ok(only),
        Err(several) => Err(Failure::usage(format!("choose a stack: {}", several.join(", ")))),
    }
}

/// The services that the Compose files of `stacks` call `name`.
pub(in crate::commands) fn find_in_stacks<'s>(
    all: &'s [Service],
    stacks: &[String],
    name: &str,
) -> Vec<&'s str> {
    let is_meant = |service: &&Service| {
        let stack = service.spec.labels.get(NAMESPACE_LABEL).filter(|own| stacks.contains(own));
        stack.is_some_and(|stack| service.spec.name == format!("{stack}_{name}"))
    };
    all.iter().filter(is_meant).map(|service| service.spec.name.as_str()).collect()
}

/// Replaces the short names of services in a command by their full ones.
pub(super) async fn expand_names(context: &Context, verb: &mut Verb) -> Result<(), Failure> {
    let takes_tasks =
        matches!(verb, Verb::Logs(_) | Verb::Exec(_) | Verb::Cp { .. } | Verb::Forward { .. });
    let removes = matches!(verb, Verb::Rm { .. });
    let mut words = list_words(verb);
    let stacks = if words.is_empty() { Vec::new() } else { list_project_stacks(context) };
    if stacks.is_empty() {
        return Ok(());
    }
    let services = Services::new(&context.manager().await?);
    let all = services.list(&context.cancel).await?;
    for word in &mut words {
        // Only the paths of `cp` have a colon.
        let name = word.split(':').next().unwrap_or_default();
        let Some(full) = find_full_name(&all, &stacks, name, takes_tasks)? else { continue };
        let mut ids: Vec<Id> = all.iter().map(|service| service.id.clone()).collect();
        if takes_tasks {
            ids.extend(services.tasks(&[], &context.cancel).await?.into_iter().map(|task| task.id));
        }
        if let Some(id) = ids.iter().find(|id| id.as_str().starts_with(name)) {
            let text = format!("{name} is taken as the beginning of the ID {id}, not as {full}");
            context.events.warn("", text);
        } else if removes {
            let unknown = ServiceError::Unknown { kind: Kind::Service, name: name.into() };
            return Err(Failure::from(unknown).with_fix(format!("use its full name, {full}")));
        } else {
            **word = word.replacen(name, &full, 1);
        }
    }
    Ok(())
}

/// The words of a command that begin with a service.
fn list_words(verb: &mut Verb) -> Vec<&mut String> {
    match verb {
        Verb::Create(_) | Verb::Ls(_) => Vec::new(),
        Verb::Update(args) => vec![&mut args.service],
        Verb::Rollback(args) => vec![&mut args.service],
        Verb::Run(args) => vec![&mut args.service],
        Verb::Probe(args) => vec![&mut args.service],
        Verb::Exec(args) => vec![&mut args.task],
        Verb::Forward { task, .. } => vec![task],
        Verb::Scale(args) => args.services.iter_mut().map(|one| &mut one.service).collect(),
        Verb::Inspect(args) => args.services.iter_mut().collect(),
        Verb::Ps(args) => args.services.iter_mut().collect(),
        Verb::Restart(args) | Verb::Rebalance(args) => args.services.iter_mut().collect(),
        Verb::Watch(args) => args.services.iter_mut().collect(),
        Verb::Logs(args) => args.targets.iter_mut().collect(),
        Verb::Rm { services } => services.iter_mut().collect(),
        Verb::Cp { from, to } => {
            [from, to].into_iter().filter(|path| split_task(path).is_some()).collect()
        }
    }
}

/// The full form of `web`, or with `takes_tasks` of `web.2`. `None` if a service has that name, or no stack has it.
fn find_full_name(
    all: &[Service],
    stacks: &[String],
    text: &str,
    takes_tasks: bool,
) -> Result<Option<String>, Failure> {
    let replica =
        text.rsplit_once('.').filter(|(_, slot)| takes_tasks && slot.parse::<u64>().is_ok());
    let names: Vec<_> = [text].into_iter().chain(replica.map(|(name, _)| name)).collect();
    let is_taken = |name: &&str| {
        find(Kind::Service, all, name).is_ok_and(|found| found.spec.name == *name || *name != text)
    };
    if names.iter().any(is_taken) {
        return Ok(None);
    }
    for name in names {
        match find_in_stacks(all, stacks, name)[..] {
            [] => {}
            [full] => return Ok(Some(text.replacen(name, full, 1))),
            ref several => {
                let text = format!("several stacks have a service {name}: {}", several.join(", "));
                return Err(Failure::usage(text).with_fix("use its full name"));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_short_name_means_the_projects_service_unless_another_one_has_it() {
        let all = [
            ("shop_web", "shop"),
            ("shop_db", "shop"),
            ("db", ""),
            ("shop_cache", "shop"),
            ("blog_cache", "blog"),
            ("other_api", "other"),
            ("shop_loose", ""),
        ];
        let all = all.map(|(name, stack)| {
            let spec = json!({"Name": name, "Labels": {NAMESPACE_LABEL: stack}});
            serde_json::from_value::<Service>(json!({"ID": format!("0{name}"), "Spec": spec}))
                .unwrap()
        });
        let stacks = ["shop".to_owned(), "blog".to_owned()];
        let expand = |text, takes_tasks| find_full_name(&all, &stacks, text, takes_tasks);
        assert_eq!(expand("web", false).unwrap().unwrap(), "shop_web");
        assert_eq!(expand("web.2", true).unwrap().unwrap(), "shop_web.2");
        assert_eq!(expand("web.2", false).unwrap(), None);
        for unchanged in ["db", "db.1", "shop_web", "api", "loose", ""] {
            assert_eq!(expand(unchanged, true).unwrap(), None, "{unchanged}");
        }
        let refusal = expand("cache", false).unwrap_err().to_json();
        assert!(refusal.contains("shop_cache, blog_cache"), "{refusal}");
    }
}
