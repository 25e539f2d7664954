//! Off-site backups: a scheduled job that runs restic on each node, and access to its repository.
//!
//! ```text
//! scheduler ──► job.sh, on a manager ──► the swarm's state ──► node.sh, on each node ──► index ──► retention ──► report
//! ```
//!
//! | script | runs in | purpose |
//! |---|---|---|
//! | `job.sh` | the task of the job | takes one backup |
//! | `node.sh`, `volumes.sh` | a task on each node | save that node's volumes, dumps and images |
//! | `records.sh`, `container.sh` | both | record errors, and start restic |
//! | `pause.sh` | a container of its own | pauses the writers, and resumes them in any case |
//! | `restic.sh` | a container of restic's image | logs in to the target |
//!
//! `docs/internals/design/0022-a-backup-is-a-scheduled-job.md` has the reasons. `skep-recovery` restores the backups.

mod catalog;
mod records;
mod report;
mod restic;
mod run;
mod settings;

pub use self::{
    catalog::{ListedBackup, Selector},
    records::{ImageRecord, Record, VolumeRecord, parse_records},
    report::Report,
    restic::Restic,
    run::{allow_take_over, find_job, run_backup},
    settings::{
        BACKUP_JOB, BACKUP_STACK, BackupSettings, DEFAULT_MAX_PAUSE, RESTIC_IMAGE, Repository,
    },
};
