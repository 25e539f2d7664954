//! `skep cert …`: CA certificates on every machine.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_cluster::{
    Cluster, ClusterError, Home,
    certificates::{self, Installed},
    change,
    connect::answers::{Scope, all, sort},
};
use skep_pki::{CaCertificate, CaCertificates, MAX_FILE, Purpose, Registry, Server};
use skep_terminal::cluster::certificates::{
    InstalledCertificate, installed_to_json, render_installed, render_verifications,
    verifications_to_json,
};
use skep_terminal::reports::certificates::{
    explain_verifications, say_behind, say_off, warn_of_restarts,
};

use super::{dry_run, print_json, print_lines, print_text};
use crate::{
    args::{Cert, DryRun, Format, Listing, Target},
    context::Context,
    failure::Failure,
    input::{self, STDIN},
};

pub(super) async fn run(context: &Context, command: Cert) -> Result<(), Failure> {
    match command {
        Cert::Install { files, target, drain, dry } => {
            install_certificates(context, &files, &target, drain, dry).await
        }
        Cert::Revoke { dry } => revoke_certificates(context, dry).await,
        Cert::Ls { target, listing } => list_certificates(context, &target, listing).await,
        Cert::Verify { files, server, machine, listing } => {
            verify_server(context, &files, &server, &machine, listing).await
        }
        Cert::Rm { certificates, target, drain, dry } => {
            remove_certificates(context, &certificates, &target, drain, dry).await
        }
    }
}

async fn revoke_certificates(context: &Context, dry: DryRun) -> Result<(), Failure> {
    let cluster = context.cluster()?;
    let change = change::revoke_client_certificates(&cluster, context.operation());
    if dry_run::execute(context, dry, change).await?.is_some() {
        context.say("The engines accept no client certificate. `skep env` now connects over SSH.");
    }
    Ok(())
}

/// Reads and validates certificates before any change.
pub(super) async fn read_certificates(
    context: &Context,
    home: &Home,
    files: &[PathBuf],
    purpose: Purpose,
) -> Result<Vec<CaCertificate>, Failure> {
    let mut contents = Vec::new();
    for file in files {
        let name = if file.as_os_str() == STDIN {
            "standard input".into()
        } else {
            file.display().to_string()
        };
        contents.push((name, input::read(file, MAX_FILE, &context.cancel).await?));
    }
    let given = contents.iter().map(|(name, bytes)| (name.as_str(), bytes.as_slice()));
    let read = CaCertificates::read(given, purpose, home.settings().now);
    let read = read.map_err(ClusterError::Certificates)?;
    for note in &read.notes {
        context.events.warn("", note.to_string());
    }
    Ok(read.certificates)
}

fn parse_registry(target: &Target) -> Result<Option<Registry>, Failure> {
    let parsed = target.registry.as_deref().map(str::parse::<Registry>).transpose();
    parsed.map_err(|error| Failure::usage(error.to_string()))
}

fn machine_scope<'a>(
    context: &'a Context,
    cluster: &'a Cluster,
    machines: &'a [String],
) -> Scope<'a> {
    Scope { cluster, machines, context: context.operation() }
}

async fn install_certificates(
    context: &Context,
    files: &[PathBuf],
    target: &Target,
    drain: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let home = context.home()?;
    let registry = parse_registry(target)?;
    let purpose = if registry.is_some() { Purpose::Registry } else { Purpose::System };
    let roots = read_certificates(context, &home, files, purpose).await?;
    let cluster = context.selection.cluster_with(&target.machine)?;
    let scope = machine_scope(context, &cluster, &target.machine);
    let change = change::install_certificates(scope, &roots, registry.as_ref(), drain);
    if dry.dry_run {
        return context.session().show_plan(&change.plan().await?);
    }
    let installed = change.execute().await?;
    say_off(context.session(), &installed.off);
    for (machine, Installed { new, repaired, .. }) in all(installed.answers)? {
        context.say(&match new {
            0 if repaired => {
                format!("{machine}: already installed; repaired its damaged root bundle")
            }
            0 => format!("{machine}: already installed"),
            1 => format!("{machine}: installed"),
            count => format!("{machine}: {count} installed"),
        });
    }
    Ok(())
}

async fn list_certificates(
    context: &Context,
    target: &Target,
    listing: Listing,
) -> Result<(), Failure> {
    let wanted = parse_registry(target)?.map(|registry| registry.to_string());
    let cluster = context.selection.cluster_with(&target.machine)?;
    let scope = machine_scope(context, &cluster, &target.machine);
    let mut lines = Vec::new();
    // An unresponsive machine must not hide the others' results.
    let listed = certificates::list(scope).await?;
    say_behind(context.session(), &cluster, &listed.off);
    let (answers, failed) = sort(listed.answers);
    for (machine, listed) in answers {
        for found in listed {
            let place = found.registry.as_ref().map(ToString::to_string);
            let Some(root) = found.certificate else {
                let text = format!("{} is damaged: install it again", found.file);
                context.events.warn(&machine, text);
                continue;
            };
            if wanted.is_none() || place == wanted {
                let machine = machine.clone();
                lines.push(InstalledCertificate { machine, registry: place, certificate: root });
            }
        }
    }
    if listing.quiet {
        let prints: BTreeSet<_> = lines.iter().map(|line| line.certificate.fingerprint()).collect();
        print_lines(prints)?;
        return Ok(failed?);
    }
    match listing.format {
        Format::Table => print_text(&render_installed(&lines))?,
        Format::Json => print_json("certificates", installed_to_json(&lines))?,
    }
    Ok(failed?)
}

async fn verify_server(
    context: &Context,
    files: &[PathBuf],
    server: &str,
    machines: &[String],
    listing: Listing,
) -> Result<(), Failure> {
    let server: Server = server.parse().map_err(|error| Failure::usage(format!("{error}")))?;
    let cluster = context.selection.cluster_with(machines)?;
    let scope = machine_scope(context, &cluster, machines);
    let roots = if files.is_empty() {
        cluster.record().ca_certificates.clone()
    } else {
        read_certificates(context, cluster.home(), files, Purpose::Registry).await?
    };
    let registry = Some(&server);
    let verified = certificates::verify(scope, &server, &roots, registry).await?;
    say_behind(context.session(), &cluster, &verified.off);
    let answers = all(verified.answers)?;
    if answers.is_empty() {
        return Err(Failure::failed("no machine is running to check from")
            .with_fix("start one with `skep machine start`"));
    }
    warn_of_restarts(context.session(), &answers);
    if listing.quiet {
        let trusting = answers.iter().filter(|(_, verification)| verification.passed());
        print_lines(trusting.map(|(machine, _)| machine))?;
    } else if listing.format == Format::Json {
        print_json("verifications", verifications_to_json(&answers))?;
    } else {
        print_text(&render_verifications(&answers))?;
    }
    explain_verifications(&server, &answers)
}

async fn remove_certificates(
    context: &Context,
    certificates: &[String],
    target: &Target,
    drain: bool,
    dry: DryRun,
) -> Result<(), Failure> {
    let selectors = read_selectors(context, certificates).await?;
    let registry = parse_registry(target)?;
    let cluster = context.selection.cluster_with(&target.machine)?;
    let scope = machine_scope(context, &cluster, &target.machine);
    let missing = || {
        let text = format!("no machine has a CA certificate {}", certificates.join(", "));
        Failure::failed(text)
            .with_fix("`skep cert ls` lists installed certificates and their registries")
    };
    let change = change::remove_certificates(scope, &selectors, registry.as_ref(), drain);
    if dry.dry_run {
        let plan = change.plan().await?;
        return if plan.steps.is_empty() {
            Err(missing())
        } else {
            context.session().show_plan(&plan)
        };
    }
    let removal = change.execute().await?;
    let answers = all(removal.machines.answers)?;
    if removal.named.is_empty() {
        return Err(missing());
    }
    say_off(context.session(), &removal.machines.off);
    for (machine, removed) in answers {
        context.say(&match removed {
            0 => format!("{machine}: nothing to remove"),
            1 => format!("{machine}: removed"),
            count => format!("{machine}: {count} removed"),
        });
    }
    Ok(())
}

/// A file selects the certificates in it; other texts are a fingerprint or a subject.
async fn read_selectors(
    context: &Context,
    certificates: &[String],
) -> Result<Vec<String>, Failure> {
    let home = context.home()?;
    let mut selectors = Vec::new();
    for text in certificates {
        if Path::new(text).is_file() {
            let roots =
                read_certificates(context, &home, &[PathBuf::from(text)], Purpose::Naming).await?;
            selectors.extend(roots.iter().map(|root| root.fingerprint().to_owned()));
        } else {
            selectors.push(text.clone());
        }
    }
    Ok(selectors)
}
