//! `skep secret …`, `skep config …`

use std::path::PathBuf;

use clap::{Args, Subcommand};
use skep_service::spec::Label;

use super::{
    file::FileSelection,
    format::{Inspection, TemplateListing},
};

/// `skep secret …`
#[derive(Debug, Subcommand)]
pub enum Secret {
    /// Create a secret from a file or standard input
    Create {
        #[command(flatten)]
        create: CreateObject,
        /// External secret driver
        #[arg(long, short, conflicts_with = "file")]
        driver: Option<String>,
    },
    /// List secrets
    #[command(visible_alias = "list")]
    Ls(LsObjects),
    /// Show details of secrets, without their content
    Inspect(InspectObjects),
    /// Remove secrets
    #[command(visible_alias = "remove")]
    Rm(Objects),
    #[command(flatten)]
    File(SecretFile),
}

/// The commands for encrypted files.
#[derive(Debug, Subcommand)]
pub enum SecretFile {
    /// Edit or create an encrypted file
    ///
    /// Opens $VISUAL or $EDITOR on a copy in memory.
    Edit {
        #[command(flatten)]
        target: EncryptedFile,
        /// Directory for the editor's copy, such as a RAM disk
        #[arg(long, value_name = "DIR")]
        temp_dir: Option<PathBuf>,
    },
    /// Write standard input to an encrypted file
    ///
    /// Replaces the file, and needs no private key. On a terminal, it asks for one line.
    Encrypt(EncryptedFile),
    /// Print the content of an encrypted file
    Decrypt {
        /// Encrypted file
        #[arg(value_name = "FILE")]
        path: PathBuf,
    },
    /// List or change the keys for encrypted files
    ///
    /// A change encrypts all .age files of the cluster file's stacks again.
    Recipients(ChangeRecipients),
}

/// An encrypted file to write.
#[derive(Debug, Args)]
pub struct EncryptedFile {
    /// Secret or env file whose name ends in .age
    #[arg(value_name = "FILE")]
    pub path: PathBuf,
    #[command(flatten)]
    pub which: FileSelection,
}

/// `skep secret recipients`
#[derive(Debug, Args)]
pub struct ChangeRecipients {
    /// Additional files to encrypt again
    #[arg(value_name = "FILE")]
    pub paths: Vec<PathBuf>,
    /// Add a public key, or a file of them (repeatable)
    #[arg(long, value_name = "KEY")]
    pub add: Vec<String>,
    /// Remove a public key, also by its name (repeatable)
    #[arg(long, value_name = "KEY")]
    pub remove: Vec<String>,
    /// Apply a list that was edited or merged
    #[arg(long)]
    pub reencrypt: bool,
    #[command(flatten)]
    pub which: FileSelection,
}

/// `skep config …`
#[derive(Debug, Subcommand)]
pub enum Config {
    /// Create a config from a file or standard input
    Create {
        #[command(flatten)]
        create: CreateObject,
    },
    /// List configs
    #[command(visible_alias = "list")]
    Ls(LsObjects),
    /// Show details of configs
    ///
    /// --pretty also prints their content.
    Inspect(InspectObjects),
    /// Remove configs
    #[command(visible_alias = "remove")]
    Rm(Objects),
}

/// A new secret or config.
#[derive(Debug, Args)]
pub struct CreateObject {
    /// Name
    pub name: String,
    /// File with the content; - is standard input
    pub file: Option<PathBuf>,
    /// Add a label (repeatable)
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    pub label: Vec<Label>,
    /// Template driver: golang
    #[arg(long, value_name = "DRIVER")]
    pub template_driver: Option<String>,
}

/// A list of secrets or configs.
#[derive(Debug, Args)]
pub struct LsObjects {
    /// Filter by id, label or name
    #[arg(long, short, value_name = "FILTER")]
    pub filter: Vec<String>,
    #[command(flatten)]
    pub listing: TemplateListing,
}

/// `skep secret inspect`, `skep config inspect`
#[derive(Debug, Args)]
pub struct InspectObjects {
    #[command(flatten)]
    pub objects: Objects,
    #[command(flatten)]
    pub how: Inspection,
}

/// Existing secrets or configs.
#[derive(Debug, Args)]
pub struct Objects {
    /// Names or IDs
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
}
