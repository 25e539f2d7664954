//! Everything that a stack is read from, for callers that supply encrypted secrets.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{
    compose_rules::name_project,
    config::{Variables, merge_to_text},
    dotenv::{DEFAULT_NAME, collect_with_secrets},
    fault::{Fault, StackError},
    loader::{ComposeFile, Loader},
    normalize::{LoadContext, scalar_text},
    options::LoadOptions,
    project::Project,
    reader::Faults,
    secret_sources::{COMMAND_KEY, SecretSources, has_encrypted_name},
    workflow::{Workflow, WorkflowReader},
};

/// The files and settings of a stack.
#[derive(Default)]
#[non_exhaustive]
pub struct StackInput {
    pub files: Vec<ComposeFile>,
    /// The absolute directory at which relative paths in the files start.
    pub directory: PathBuf,
    /// The user's variables, which take precedence over the env files.
    pub environment: BTreeMap<String, String>,
    pub env_files: Vec<PathBuf>,
    pub profiles: Vec<String>,
    pub options: LoadOptions,
}

impl StackInput {
    /// As [`Project::load_with_workflow`]. Adds all warnings to `warnings`.
    ///
    /// # Errors
    /// As [`Project::load`].
    pub fn load(
        &self,
        stack: &str,
        secrets: &SecretSources,
        warnings: &mut Vec<String>,
    ) -> Result<(Project, Workflow), StackError> {
        let Self { files, directory, environment, env_files, profiles, options } = self;
        let variables = collect_with_secrets(environment, env_files, profiles, secrets, warnings)?;
        let names_default_env = env_files.iter().any(|path| path.ends_with(DEFAULT_NAME));
        let mut reader = WorkflowReader::default();
        let project = Project::read(
            stack,
            files,
            directory,
            &variables,
            LoadOptions { names_default_env, ..*options },
            secrets,
            Some(&mut reader),
        )?;
        warnings.extend_from_slice(&project.warnings);
        Ok((project, reader.workflow))
    }

    /// As [`config_with_options`](super::config_with_options), with a placeholder for each decrypted value.
    ///
    /// # Errors
    /// As that function.
    pub fn merge(
        &self,
        stack: Option<&str>,
        treatment: Variables,
        secrets: &SecretSources,
        warnings: &mut Vec<String>,
    ) -> Result<String, StackError> {
        let Self { files, directory, environment, env_files, profiles, options } = self;
        let variables = collect_with_secrets(environment, env_files, profiles, secrets, warnings)?;
        let (text, notes) =
            merge_to_text(stack, files, directory, &variables, treatment, *options, secrets)?;
        warnings.extend(notes);
        Ok(text)
    }

    /// Returns the encrypted secrets and env files of all profiles. They need not exist, and none is decrypted.
    ///
    /// # Errors
    /// [`StackError::Files`] for mistakes that can hide such a file, such as invalid YAML.
    pub fn list_encrypted_files(
        &self,
        stack: Option<&str>,
    ) -> Result<BTreeSet<PathBuf>, StackError> {
        let found = Rc::new(RefCell::new(BTreeSet::new()));
        let recorded = found.clone();
        let mut secrets = SecretSources::default();
        secrets.decrypt_with(move |path| {
            recorded.borrow_mut().insert(path.to_owned());
            Ok(Vec::new())
        });
        let mut variables = self.environment.clone();
        // A file can be invalid only because the encrypted variables are missing. Later files take precedence.
        for file in self.env_files.chunks(1).rev() {
            let read = collect_with_secrets(&variables, file, &[], &secrets, &mut Vec::new());
            variables = read.unwrap_or(variables);
        }
        let variables =
            collect_with_secrets(&variables, &[], &["*".into()], &secrets, &mut Vec::new())?;
        let variables = name_project(stack, &variables, self.options.rules);
        let faults = Faults::default();
        let context =
            LoadContext::new(&self.directory, &variables, &faults, self.options, &secrets);
        let mut loader = Loader::default();
        let mut whole = loader.merge_files(stack, &self.files, &context);
        let mut found = found.take();
        let declared = whole.iter_mut().flat_map(|whole| whole.members_mut("secrets"));
        for secret in declared.filter(|secret| secret.value.get(COMMAND_KEY).is_none()) {
            let file = secret.value.get("file").and_then(scalar_text);
            let file = file.filter(|file| has_encrypted_name(Path::new(file)));
            found.extend(file.map(|file| PathBuf::from(context.absolute(file))));
        }
        let mut faults = faults.take_after(0);
        faults.retain(|fault| can_hide_files(fault, loader.lacks_variable(fault)));
        if faults.is_empty() { Ok(found) } else { Err(loader.into_error(faults, &self.files)) }
    }
}

fn can_hide_files(Fault { path, problem, .. }: &Fault, lacks_variable: bool) -> bool {
    path.is_empty()
        || path.starts_with("include")
        || path.starts_with("secrets")
        || path.contains(".extends")
        || path.contains(".env_file") && (lacks_variable || problem.contains("variable"))
}
