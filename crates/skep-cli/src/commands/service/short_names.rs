//! Names in the directory of a cluster file: `web` for the service `shop_web`.

use skep_service::{Kind, ServiceError, Services, api::Service};

use super::task::split_task;
use crate::{
    args::service::Service as Verb,
    context::{Context, project::find_in_stacks},
    failure::Failure,
};

/// Replaces the short names of services in a command by their full ones.
pub(super) async fn expand_names(context: &Context, verb: &mut Verb) -> Result<(), Failure> {
    let takes_tasks =
        matches!(verb, Verb::Logs(_) | Verb::Exec(_) | Verb::Cp { .. } | Verb::Forward { .. });
    let removes = matches!(verb, Verb::Rm { .. });
    let mut words = list_words(verb);
    if words.is_empty() {
        return Ok(());
    }
    // Full names work beside a file that is being edited, and the command reports other errors itself.
    let stacks = context.selection.list_project_stacks().unwrap_or_default();
    if stacks.is_empty() {
        return Ok(());
    }
    let all = Services::new(&context.manager().await?).list(&context.cancel).await?;
    for word in &mut words {
        // Only the paths of `cp` have a colon.
        let name = word.split(':').next().unwrap_or_default();
        let Some(full) = find_full_name(&all, &stacks, name, takes_tasks)? else { continue };
        if removes {
            let unknown = ServiceError::Unknown { kind: Kind::Service, name: name.into() };
            return Err(Failure::from(unknown).with_fix(format!("use its full name, {full}")));
        }
        **word = word.replacen(name, &full, 1);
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
    // A name comes before the beginning of an ID, as in docker: one in 1,296 random IDs begins with `db`.
    if all.iter().any(|service| names.contains(&service.spec.name.as_str())) {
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
    use skep_service::stack::NAMESPACE_LABEL;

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
            serde_json::from_value::<Service>(json!({"ID": format!("web{name}"), "Spec": spec}))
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
        let of_one = find_full_name(&all[..1], &stacks, "web.2", true);
        assert_eq!(of_one.unwrap().unwrap(), "shop_web.2", "its ID begins with the name");
        let refusal = expand("cache", false).unwrap_err().to_json();
        assert!(refusal.contains("shop_cache, blog_cache"), "{refusal}");
    }
}
