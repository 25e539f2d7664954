//! Off-site backups, as far as this host is concerned: the stack of the job, its runs, and access to the repository.
//!
//! The job itself and the formats are in [`skep_node::backup`], and `skep-recovery` restores the backups.

mod report;
mod restic;
mod run;
mod selector;
mod settings;

pub use skep_node::backup::{
    BACKUP_JOB, BACKUP_STACK,
    catalog::ListedBackup,
    dumps::DumpRule,
    records::{ImageRecord, Record, VolumeRecord},
};

pub(crate) use self::settings::{EARLIER_IMAGE_SERVICE, IMAGE_SERVICE};
pub use self::{
    report::{Report, parse_records},
    restic::Restic,
    run::{allow_take_over, find_job, run_backup},
    selector::Selector,
    settings::{BackupSettings, DEFAULT_MAX_PAUSE, RESTIC_IMAGE, Repository},
};
