//! `skep image …`: images on every machine, without a registry.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal as _},
};

use secrecy::SecretString;
use serde_json::{Value, json};
use skep_cluster::{
    Cluster, ClusterError, change,
    connect::answers::{self, Answer, Scope},
    images::{self, ImageOutcome, LoadedImage},
};
use skep_engine::{Engine, image::ImageSummary};
use skep_model::{MachineName, natural};
use skep_terminal::session::no_answer_error;

use super::{
    confirmation::ask_yes_no, dry_run, print_list, print_text,
    service::change::registry_credentials,
};
use crate::{
    args::{DryRun, format::TemplateListing, image::Image},
    context::Context,
    failure::{Exit, Failure, machine_line},
    input::STDIN,
    screens::list::List,
    table::Table,
};

pub(super) async fn run(context: &Context, command: Image) -> Result<(), Failure> {
    match command {
        Image::Load { sources, input, machine, dry } => {
            load_images(context, &sources_or_stdin(sources, input)?, &machine, dry).await
        }
        Image::Ls { machine, size: true, .. } => print_sizes(context, &machine).await,
        Image::Ls { machine, listing, .. } => list_images(context, &machine, &listing).await,
        Image::Pull { images, machine, dry } => pull_images(context, &images, &machine, dry).await,
        Image::Rm { images, force, machine, dry } => {
            remove_images(context, &images, force, &machine, dry).await
        }
        Image::Prune { all, force, machine, dry } => {
            prune_images(context, all, force, &machine, dry).await
        }
    }
}

/// `{}`, encoded as credentials for an engine.
const NO_CREDENTIALS: &str = "e30=";

fn machine_scope<'a>(
    context: &'a Context,
    cluster: &'a Cluster,
    machines: &'a [String],
) -> Scope<'a> {
    Scope { cluster, machines, context: context.operation() }
}

/// The images to load; by default standard input, unless it is a terminal.
fn sources_or_stdin(
    mut sources: Vec<String>,
    input: Option<String>,
) -> Result<Vec<String>, Failure> {
    sources.extend(input);
    if sources.is_empty() {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("nothing to load").with_fix(
                "name an image of this host's engine, or an archive: `skep image load nginx:1.26`",
            ));
        }
        sources.push(STDIN.into());
    }
    Ok(sources)
}

async fn load_images(
    context: &Context,
    sources: &[String],
    machines: &[String],
    dry: DryRun,
) -> Result<(), Failure> {
    let home = context.home()?;
    let sources = images::open(&home, sources, context.operation()).await?;
    let cluster = context.selection.cluster_with(machines)?;
    let load = change::load_images(machine_scope(context, &cluster, machines), &sources);
    let Some(answers) = dry_run::execute(context, dry, load).await? else { return Ok(()) };
    let (puts, failed) = split_results(answers, "images are missing");
    for line in load_lines(&puts) {
        context.say(&line);
    }
    failed
}

/// Prints the results, and returns an error if machines failed.
pub(super) fn split_results<T>(
    answers: Vec<Answer<T>>,
    what: &str,
) -> (Vec<(MachineName, T)>, Result<(), Failure>) {
    let (fine, failed) = answers::sort(answers);
    (fine, failed.map_err(|error| describe_error(error, what)))
}

/// Says `what` has failed on which machines.
fn describe_error(error: ClusterError, what: &str) -> Failure {
    match &error {
        ClusterError::Partly { failures, of } if !error.is_cancelled() => {
            let exit = if failures.len() < *of { Exit::Partly } else { Exit::Failed };
            let names: Vec<_> = failures.iter().map(|failure| failure.machine.as_str()).collect();
            let mut failure = Failure::new(exit, format!("{what} on {}", names.join(", ")))
                .with_fix("check it with `skep status`, then run the command again");
            failure.causes = failures.iter().map(machine_line).collect();
            failure
        }
        _ => error.into(),
    }
}

/// One line per image: the machines that it was copied to, and those that already had it.
fn load_lines(answers: &[(MachineName, Vec<LoadedImage>)]) -> Vec<String> {
    let mut images: Vec<&LoadedImage> = Vec::new();
    for put in answers.iter().flat_map(|(_, puts)| puts) {
        if !images.iter().any(|other| (&other.image, &other.id) == (&put.image, &put.id)) {
            images.push(put);
        }
    }
    let line = |image: &&LoadedImage| {
        let with = |outcome: ImageOutcome| {
            let here = |put: &&LoadedImage| {
                put.outcome == outcome && put.image == image.image && put.id == image.id
            };
            let machines = answers.iter().filter(|(_, puts)| puts.iter().any(|put| here(&put)));
            let names: Vec<_> = machines.map(|(name, _)| name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{} on {}", outcome.as_str(), names.join(", ")))
        };
        let outcomes = [ImageOutcome::Loaded, ImageOutcome::Named, ImageOutcome::Present];
        let outcomes: Vec<_> = outcomes.into_iter().filter_map(with).collect();
        format!("{}: {}", image.image, outcomes.join("; "))
    };
    images.iter().map(line).collect()
}

async fn pull_images(
    context: &Context,
    images: &[String],
    machines: &[String],
    dry: DryRun,
) -> Result<(), Failure> {
    let cluster = context.selection.cluster_with(machines)?;
    let scope = machine_scope(context, &cluster, machines);
    if dry.dry_run {
        let pull = |image: &String| change::pull_image(scope, image, NO_CREDENTIALS.into());
        let pulls = Vec::from_iter(images.iter().map(pull));
        let describe =
            |place: usize, error| describe_error(error, &format!("cannot pull {}", images[place]));
        return dry_run::show_all(context, dry_run::plan_each(context, &pulls, describe).await?);
    }
    for (place, image) in images.iter().enumerate() {
        let auth =
            optional_credentials(context, skep_service::spec::image::registry(image)).await?;
        let answers = change::pull_image(scope, image, auth).execute().await?;
        let (_, pulled) = split_results(answers, &format!("cannot pull {image}"));
        pulled.map_err(|failure| Failure::partly(failure, place))?;
        print_text(&format!("{image}\n"))?;
    }
    Ok(())
}

/// The credentials for a registry; none if they cannot be read, because most images are public.
/// docker continues without them, too.
async fn optional_credentials(context: &Context, registry: &str) -> Result<SecretString, Failure> {
    match registry_credentials(context, registry).await {
        Err(failure) if failure.exit != Exit::Interrupted => {
            let reasons = std::iter::once(&failure.message).chain(&failure.causes);
            let reasons: Vec<_> = reasons.map(|reason| reason.text.as_str()).collect();
            let text = format!("{}; pulling without credentials", reasons.join(": "));
            context.events.warn("", text);
            Ok(NO_CREDENTIALS.into())
        }
        read => read,
    }
}

async fn remove_images(
    context: &Context,
    images: &[String],
    force: bool,
    machines: &[String],
    dry: DryRun,
) -> Result<(), Failure> {
    let cluster = context.selection.cluster_with(machines)?;
    let scope = machine_scope(context, &cluster, machines);
    let removals: Vec<_> =
        images.iter().map(|image| change::remove_image(scope, image, force)).collect();
    let missing =
        |absent: &[&str]| Failure::failed(format!("no machine has {}", absent.join(", ")));
    if dry.dry_run {
        let describe = |place: usize, error| {
            describe_error(error, &format!("cannot remove {}", images[place]))
        };
        let plans = dry_run::plan_each(context, &removals, describe).await?;
        let absent = images.iter().zip(&plans).filter(|(_, plan)| plan.steps.is_empty());
        let absent = Vec::from_iter(absent.map(|(image, _)| image.as_str()));
        match absent.len() {
            0 => {}
            count if count == images.len() => return Err(missing(&absent)),
            _ => dry_run::warn_of_failure(context, &missing(&absent)),
        }
        return dry_run::show_all(context, plans);
    }
    let (mut removed, mut absent) = (0, Vec::new());
    for (image, removal) in images.iter().zip(removals) {
        let (there, failed) =
            split_results(removal.execute().await?, &format!("cannot remove {image}"));
        failed.map_err(|failure| Failure::partly(failure, removed))?;
        if there.iter().any(|(_, was_there)| *was_there) {
            removed += 1;
            print_text(&format!("{image}\n"))?;
        } else {
            absent.push(image.as_str());
        }
    }
    if absent.is_empty() {
        return Ok(());
    }
    Err(Failure::partly(missing(&absent), removed))
}

async fn prune_images(
    context: &Context,
    all: bool,
    force: bool,
    machines: &[String],
    dry: DryRun,
) -> Result<(), Failure> {
    let cluster = context.selection.cluster_with(machines)?;
    let prune = change::prune_images(machine_scope(context, &cluster, machines), all);
    if dry.dry_run {
        let plan = prune.plan().await.map_err(|error| describe_error(error, "cannot prune images"));
        return context.session().show_plan(&plan?);
    }
    let which = if all { "all images" } else { "all untagged images" };
    let question = format!("Remove {which} that no container or service uses? [y/N] ");
    match force
        || ask_yes_no(context, &question)
            .await?
            .ok_or_else(|| no_answer_error("removed", "--force"))?
    {
        true => {}
        false => return Ok(()),
    }
    let (pruned, failed) = split_results(prune.execute().await?, "cannot prune images");
    let mut table = Table::new(["MACHINE", "RECLAIMED"]);
    pruned
        .iter()
        .for_each(|(machine, bytes)| table.row([machine.to_string(), format_size(*bytes)]));
    print_text(&table.to_string())?;
    failed
}

async fn print_sizes(context: &Context, machines: &[String]) -> Result<(), Failure> {
    let cluster = context.selection.cluster_with(machines)?;
    let scope = machine_scope(context, &cluster, machines);
    let size = async |engine: &Engine| {
        let (images, size) = tokio::try_join!(
            engine.images(&context.cancel),
            engine.size_of_images(&context.cancel)
        )?;
        Ok((images.len(), size))
    };
    let (sizes, failed) =
        split_results(scope.engines("calculating disk usage", size).await?, "cannot list images");
    let mut table = Table::new(["MACHINE", "IMAGES", "SIZE"]);
    for (machine, (images, size)) in &sizes {
        table.row([machine.to_string(), images.to_string(), format_size(*size)]);
    }
    print_text(&table.to_string())?;
    failed
}

/// An image with one of its names, and the machines that have it.
struct Row {
    name: String,
    /// The ID and the size on the first of the machines. Both depend on its image store.
    id: String,
    size: u64,
    machines: Vec<MachineName>,
    /// The ID on each machine.
    ids: BTreeMap<String, String>,
}

async fn list_images(
    context: &Context,
    machines: &[String],
    listing: &TemplateListing,
) -> Result<(), Failure> {
    let cluster = context.selection.cluster_with(machines)?;
    let answers = images::list_with_keys(machine_scope(context, &cluster, machines)).await?;
    let asked = answers.len();
    // An unresponsive machine must not hide the others' results.
    let (lists, failed) = split_results(answers, "cannot list images");
    let rows = build_rows(lists);
    let fields = |row: &Row| row_fields(row, asked);
    print_list(&IMAGES, listing, &rows, fields, row_json)?;
    failed
}

/// The list.
const IMAGES: List = List {
    name: "images",
    of: "*formatter.imageContext",
    fields: &[
        ("ID", "ID"),
        ("Image", "IMAGE"),
        ("Repository", "REPOSITORY"),
        ("Tag", "TAG"),
        ("Size", "SIZE"),
        ("Machines", "MACHINES"),
    ],
    table: "{{.Image}}\t{{.ID}}\t{{.Size}}\t{{.Machines}}",
    raw: &[],
};

fn build_rows(lists: Vec<(MachineName, Vec<(ImageSummary, String)>)>) -> Vec<Row> {
    let mut rows: BTreeMap<(String, String), Row> = BTreeMap::new();
    for (machine, images) in lists {
        for (image, key) in images {
            let mut names = image.repo_tags;
            if names.is_empty() {
                names.push("<none>:<none>".into());
            }
            for name in names {
                let row = rows.entry((name.clone(), key.clone())).or_insert_with(|| Row {
                    name,
                    id: image.id.clone(),
                    size: image.size,
                    machines: Vec::new(),
                    ids: BTreeMap::new(),
                });
                if row.ids.insert(machine.to_string(), image.id.clone()).is_none() {
                    row.machines.push(machine.clone());
                }
            }
        }
    }
    let mut rows: Vec<Row> = rows.into_values().collect();
    rows.sort_by(|one, other| natural(&one.name, &other.name));
    rows
}

/// The fields of a line; `of` machines were queried.
fn row_fields(row: &Row, of: usize) -> Value {
    let names: Vec<_> = row.machines.iter().map(MachineName::as_str).collect();
    let (repository, tag) = row.name.rsplit_once(':').unwrap_or((&row.name, ""));
    json!({
        "ID": short_id(&row.id),
        "Image": row.name,
        "Repository": repository,
        "Tag": tag,
        "Size": format_size(row.size),
        "Machines": if names.len() == of { "all".to_owned() } else { names.join(", ") },
    })
}

/// A line as JSON.
fn row_json(row: &Row) -> Value {
    json!({"image": row.name, "id": row.id, "size": row.size, "machines": row.machines, "ids": row.ids})
}

/// The first 12 digits of an ID, as in docker's lists.
fn short_id(id: &str) -> &str {
    let digits = id.strip_prefix("sha256:").unwrap_or(id);
    digits.get(..12).unwrap_or(digits)
}

/// A size with three digits and decimal units, as in docker's lists.
fn format_size(bytes: u64) -> String {
    let mut size = bytes as f64;
    for unit in ["B", "kB", "MB", "GB"] {
        if size < 999.5 {
            let digits = if size < 9.995 { 2 } else { usize::from(size < 99.95) };
            let text = format!("{size:.digits$}");
            let text = if text.contains('.') {
                text.trim_end_matches('0').trim_end_matches('.')
            } else {
                &text
            };
            return format!("{text}{unit}");
        }
        size /= 1000.0;
    }
    format!("{size:.1}TB")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str) -> MachineName {
        name.parse().unwrap()
    }

    #[test]
    fn sizes_are_dockers() {
        let shown = [0, 999, 2_020_000, 18_800_000, 187_654_321, 1_500_000_000].map(format_size);
        assert_eq!(shown, ["0B", "999B", "2.02MB", "18.8MB", "188MB", "1.5GB"]);
    }

    #[test]
    fn who_has_what_is_one_line_an_image() {
        let summary = |name: &str, id: &str| ImageSummary {
            id: format!("sha256:{id}0123456789abcdef"),
            repo_tags: if name.is_empty() { vec![] } else { vec![name.into()] },
            size: 22_400_000,
        };
        let image = |name, id: &str| (summary(name, id), id.to_owned());
        let in_other_store = (summary("nginx:1.26", "ee"), "aa".to_owned());
        let lists = vec![
            (machine("manager1"), vec![image("nginx:1.26", "aa"), image("nginx:1.9", "bb")]),
            (machine("worker1"), vec![in_other_store, image("", "cc")]),
            (machine("worker2"), vec![image("nginx:1.26", "dd"), image("nginx:1.9", "bb")]),
        ];
        let lines: Vec<_> = build_rows(lists).iter().map(|row| row_fields(row, 3)).collect();
        insta::assert_snapshot!(IMAGES.table(&lines));
    }

    #[test]
    fn what_became_of_an_image_is_one_line() {
        let put =
            |image: &str, outcome| LoadedImage { image: image.into(), id: "i".into(), outcome };
        let answers = [
            (
                machine("manager1"),
                vec![
                    put("nginx:1.26", ImageOutcome::Present),
                    put("ping:latest", ImageOutcome::Loaded),
                ],
            ),
            (
                machine("worker1"),
                vec![
                    put("nginx:1.26", ImageOutcome::Loaded),
                    put("ping:latest", ImageOutcome::Loaded),
                ],
            ),
        ];
        assert_eq!(
            load_lines(&answers),
            [
                "nginx:1.26: loaded on worker1; present on manager1",
                "ping:latest: loaded on manager1, worker1"
            ]
        );
    }

    #[test]
    fn some_machines_that_failed_are_named_with_their_reasons() {
        let fine = Answer { machine: machine("manager1"), result: Ok(()) };
        let reason = "its engine accepted no data for 60 s".into();
        let bad =
            Answer { machine: machine("worker1"), result: Err(ClusterError::Request { reason }) };
        let (done, failed) = split_results(vec![fine, bad], "images are missing");
        assert_eq!(done.len(), 1);
        let failure = failed.unwrap_err();
        assert_eq!(failure.exit, Exit::Partly);
        assert_eq!(failure.message, "images are missing on worker1".into());
        assert_eq!(failure.causes, ["worker1: its engine accepted no data for 60 s".into()]);
    }
}
