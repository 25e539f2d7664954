//! `skep job …`: scheduled jobs.

use skep_service::Services;

use super::print_list;
use crate::{args::job::Job, context::Context, failure::Failure, screens::job_ls};

pub(super) async fn run(context: &Context, Job::Ls(listing): Job) -> Result<(), Failure> {
    let services = Services::new(&context.manager().await?);
    let now = context.now().try_into().unwrap_or_default();
    let jobs = services.list_jobs(now, &context.cancel).await?;
    print_list(&job_ls::LIST, &listing, &jobs, job_ls::row_fields, job_ls::row_json)
}
