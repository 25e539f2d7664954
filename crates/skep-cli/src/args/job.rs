//! `skep job …`

use clap::Subcommand;

use super::format::TemplateListing;

/// `skep job …`
#[derive(Debug, Subcommand)]
pub enum Job {
    /// List scheduled jobs with their last and next run
    #[command(visible_alias = "list")]
    Ls(TemplateListing),
}
