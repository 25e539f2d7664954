//! The cluster file of a command, and the cluster that it describes.

use std::path::Path;

use skep_cluster::{
    Cluster, ClusterError, ClusterRecord, Home,
    change::Consent,
    file::{ClusterFile, find_other_origin, list_environments, name_environment},
    recovery::unfinished::is_unfinished,
};
use skep_machine::DriverKind;
use skep_model::{ClusterName, Reason};

use super::{
    Notice, Selection, SelectionError,
    cluster::check_chosen,
    defaults::{
        cluster_here, cluster_of_file, default_cluster, find_file, find_file_above, is_of_file,
        work_on,
    },
};

/// The cluster file of a command.
#[derive(Debug)]
pub struct SelectedFile<'s> {
    /// The file.
    pub file: ClusterFile,
    /// Whether the command line names the file.
    is_typed: bool,
    selection: &'s Selection,
}

impl Selection {
    /// The `typed` file, or the nearest one.
    ///
    /// # Errors
    /// If it is invalid.
    pub fn find_file(
        &self,
        typed: Option<&Path>,
    ) -> Result<Option<SelectedFile<'_>>, SelectionError> {
        let Some(path) = typed.map(Path::to_owned).or_else(find_file) else { return Ok(None) };
        let file = ClusterFile::read(path)?.with_host_cache(&self.hosts);
        Ok(Some(SelectedFile { file, is_typed: typed.is_some(), selection: self }))
    }

    /// As [`Selection::find_file`], for commands that need a file.
    ///
    /// # Errors
    /// Also [`SelectionError::NoFile`], or an error that names the files of other clusters.
    pub fn require_file(&self, typed: Option<&Path>) -> Result<SelectedFile<'_>, SelectionError> {
        self.find_file(typed)?.ok_or_else(|| match self.describe_other_files() {
            Some(Reason { text, advice }) => {
                let text = format!("{}; {text}", SelectionError::NoFile);
                ClusterError::Request { reason: Reason { text, advice } }.into()
            }
            None => SelectionError::NoFile,
        })
    }

    /// Names the files of this directory that `--name` selects, unless the command has a file for its cluster.
    #[doc(hidden)]
    pub fn describe_other_files(&self) -> Option<Reason> {
        let name = self.options.name.as_ref();
        let has_file =
            find_file().is_some() && (name.is_none() || cluster_of_file().as_ref() == name);
        let clusters = list_environments(&std::env::current_dir().ok()?);
        if has_file || clusters.is_empty() || name.is_some_and(|name| clusters.contains(name)) {
            return None;
        }
        let files = Vec::from_iter(clusters.iter().map(name_environment)).join(", ");
        let options =
            Vec::from_iter(clusters.iter().map(|one| format!("--name {one}"))).join(" or ");
        let fix = format!("select its cluster with {options}");
        Some(Reason::new(format!("this directory has {files}"), fix.into()))
    }

    /// Refuses a `--name` that neither a cluster nor a file has, beside the file of another cluster. It is probably mistyped.
    ///
    /// # Errors
    /// [`ClusterError::Request`]; if the store is unusable.
    pub fn check_new_name(&self) -> Result<(), SelectionError> {
        let Some(name) = self.typed_name() else { return Ok(()) };
        let mut files = Vec::from_iter(find_file().filter(|_| cluster_of_file().is_some()));
        if cluster_of_file().as_ref() == Some(name) || find_file().is_some() && files.is_empty() {
            return Ok(());
        }
        let here = std::env::current_dir().unwrap_or_default();
        files.extend(list_environments(&here).iter().map(|one| name_environment(one).into()));
        let Some(first) = files.first() else { return Ok(()) };
        if self.existing_home().is_some()
            && self.home()?.layout().cluster(name).directory().exists()
        {
            return Ok(());
        }
        let all = Vec::from_iter(files.iter().map(|path| path.display().to_string())).join(", ");
        let text = format!(
            "cluster {name} does not exist, and the files here describe other clusters: {all}"
        );
        let fix = format!(
            "correct the name; to create {name} from one of these files, add it, as in --file {}",
            first.display()
        );
        Err(ClusterError::Request { reason: Reason::new(text, fix.into()) }.into())
    }

    /// Whether the nearest file describes a cluster.
    pub fn has_file_of(&self, cluster: &Cluster) -> bool {
        let found = self.find_file(None).ok().flatten();
        let name =
            found.map(|found| found.file.content().name.clone().unwrap_or_else(default_cluster));
        name.as_ref() == Some(&cluster.record().name)
    }

    /// The selected cluster, and its file if that is `typed` or near.
    ///
    /// # Errors
    /// If the file is invalid, or the cluster does not exist.
    pub fn cluster_with_file(
        &self,
        typed: Option<&Path>,
    ) -> Result<(Cluster, Option<ClusterFile>), SelectionError> {
        self.needs_no_engine()?;
        let Some(found) = self.find_file(typed)? else { return Ok((self.cluster()?, None)) };
        let home = self.home()?;
        let name = found.cluster(&home);
        let is_its_file = found.may_change(&home, &name).is_ok();
        let cluster = if found.is_typed { Cluster::open(&home, &name)? } else { self.cluster()? };
        let file = (is_its_file && cluster.record().name == name).then_some(found.file);
        Ok((cluster, file))
    }

    /// Whether the nearest file is in a parent directory, and the command selects another cluster: one that its flags
    /// describe, or an existing one.
    pub fn is_about_another_cluster(&self, has_flags: bool) -> bool {
        let Some(name) = &self.options.name else { return false };
        if find_file_above().is_none() {
            return false;
        }
        let home = self.existing_home();
        let here = cluster_here();
        if let Ok(Some(of)) = &here
            && (of == name || home.as_ref().is_some_and(|home| is_of_file(home, name, of)))
        {
            return false;
        }
        let is_complete =
            |home: Home| Cluster::open(&home, name).is_ok() && !is_unfinished(&home, name);
        // A file without a name describes any cluster.
        has_flags || here != Ok(None) && home.is_some_and(is_complete)
    }

    /// The stacks of the nearest cluster file, if it describes the command's cluster.
    ///
    /// # Errors
    /// If the file is invalid, or no cluster is selected.
    pub fn list_project_stacks(&self) -> Result<Vec<String>, SelectionError> {
        let Some(path) = find_file().filter(|_| self.options.engine.is_none()) else {
            return Ok(Vec::new());
        };
        let file = ClusterFile::read(path)?;
        let home = self.home()?;
        let name = self.cluster_name(&home)?;
        let is_its_file =
            file.content().name.as_ref().is_none_or(|of| is_of_file(&home, &name, of));
        Ok(file.content().stack.keys().filter(|_| is_its_file).cloned().collect())
    }
}

impl SelectedFile<'_> {
    /// The file's cluster. The command line takes precedence over the environment. With another name, the file describes
    /// another cluster with the same configuration.
    pub fn cluster(&self, home: &Home) -> ClusterName {
        let of_file = self.file.content().name.as_ref();
        let typed = self.selection.typed_name().or(of_file.filter(|_| self.is_typed));
        let name = typed.or(self.selection.of_environment()).or(of_file).cloned();
        let name = name.unwrap_or_else(default_cluster);
        work_on(home, &name);
        name
    }

    /// The store and the cluster that a plan compares the file with.
    ///
    /// # Errors
    /// If the store is unusable, or several clusters have the name.
    pub fn select_target(&self) -> Result<(Home, ClusterName), SelectionError> {
        let home = self.selection.home()?;
        let name = self.cluster(&home);
        self.selection.check_unambiguous(&name)?;
        Ok((home, name))
    }

    /// Rejects another existing cluster, unless it was created from this file, or the command line names the file.
    ///
    /// # Errors
    /// [`SelectionError::OtherClusterExists`].
    pub fn may_change(&self, home: &Home, name: &ClusterName) -> Result<(), SelectionError> {
        let of = self.file.content().name.as_ref().filter(|_| !self.is_typed);
        let Some(of) = of.filter(|of| !is_of_file(home, name, of)) else { return Ok(()) };
        if ClusterRecord::load(home, name)?.is_none() || is_unfinished(home, name) {
            return Ok(());
        }
        Err(SelectionError::OtherClusterExists {
            path: self.file.path().to_owned(),
            of: of.clone(),
            name: name.clone(),
            is_by_variable: self.selection.of_environment().is_some(),
        })
    }

    /// Whether the command line applies a cluster's own file for once, so that later commands do not follow it.
    pub fn is_exception(&self, name: &ClusterName) -> bool {
        self.is_typed && self.file.path().ends_with(name_environment(name))
    }

    /// Warns if the cluster belongs to a file in another directory.
    ///
    /// # Errors
    /// If the store is damaged.
    pub fn warn_of_origin(&self, home: &Home, name: &ClusterName) -> Result<(), SelectionError> {
        // Hosts tell their cluster, and serve several projects.
        let is_local = !self.file.content().driver.is_some_and(DriverKind::is_shared);
        if let Some(origin) = find_other_origin(home, name, self.file.path())?.filter(|_| is_local)
        {
            let file = Some(self.file.path().to_owned());
            self.selection.warn(&Notice::OtherOrigin { name: name.clone(), origin, file });
        }
        Ok(())
    }

    /// The consent of a command. Its `yes` only counts if the file names the cluster or created it, or if the command line
    /// names the cluster and the file does not name any.
    pub fn to_consent(&self, home: &Home, name: &ClusterName, yes: bool) -> Consent {
        let is_own = || match &self.file.content().name {
            Some(of) => is_of_file(home, name, of),
            None => self.selection.of_environment().is_none(),
        };
        self.selection.consent().confirmed(yes && is_own() && self.check_chosen(home, name).is_ok())
    }

    /// Checks a cluster that only this file selects before a deletion.
    ///
    /// # Errors
    /// [`SelectionError::DefaultConflict`].
    pub fn check_chosen(&self, home: &Home, name: &ClusterName) -> Result<(), SelectionError> {
        if self.is_typed || self.selection.options.name.is_some() {
            return Ok(());
        }
        check_chosen(home, name)
    }
}
