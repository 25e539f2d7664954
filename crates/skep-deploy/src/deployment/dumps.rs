//! Lets the off-site backups save the files of a service beside its dump.
//!
//! The service pauses for that. So one that the backups have only dumped so far needs a confirmation.

use skep_node::backup::{REPLACES_LABEL, dumps::DumpRule};
use skep_service::{kept::read_spec, stack::Project};

use super::{Current, Deployment, Preparations};
use crate::backups::BACKUP_JOB;

impl Deployment {
    /// Gives the services with a dump their label, and adds the confirmations to `needs`. Returns warnings of the others.
    pub(super) fn add_pauses(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
    ) -> Vec<String> {
        let is_undecided = |spec: &_| DumpRule::read(spec).is_some_and(|rule| !rule.may_pause());
        let has_job = current.find_service(BACKUP_JOB).is_some();
        let mut warnings = Vec::new();
        for wanted in project.services.iter_mut().filter(|one| is_undecided(&read_spec(&one.spec)))
        {
            let name = &wanted.name;
            if current.find_service(name).is_some_and(|running| is_undecided(&running.spec)) {
                if !has_job && !self.options.has_backups {
                    continue;
                }
                if has_job && !self.options.may_extend_backups {
                    warnings.push(format!(
                        "the backups only have the dump of {name}, until you confirm its pause for a cluster file"
                    ));
                    continue;
                }
                let text = format!(
                    "{name} pauses briefly in each backup, which saves its files beside its dump, unless \
                     `x-skep-backup` lists its volumes under `replaces`"
                );
                needs.confirmations.extend(has_job.then(|| (format!("the pause of {name}"), text)));
            }
            wanted.spec["Labels"][REPLACES_LABEL] = "".into();
        }
        warnings
    }
}
