//! Random edits of a real directory, mirrored into containers that fail at random.

use std::{collections::VecDeque, fs, os::unix::fs::symlink, sync::Mutex};

use futures_util::FutureExt as _;
use proptest::prelude::*;

use super::*;
use crate::watch::{rules::Rule, snapshot::Snapshot};

#[derive(Debug, Clone, PartialEq, Eq)]
enum Node {
    Directory,
    File(Vec<u8>),
    Link(PathBuf),
}

type Tree = BTreeMap<PathBuf, Node>;

fn read_node(path: &Path) -> Node {
    match path.read_link() {
        Ok(target) => Node::Link(target),
        Err(_) if path.is_dir() => Node::Directory,
        Err(_) => Node::File(skep_read::bytes(path, 100).unwrap()),
    }
}

/// Returns what a build would copy to `/app`.
fn read_tree(root: &Path) -> Tree {
    let entries = walkdir::WalkDir::new(root).min_depth(1).into_iter().flatten();
    let to_pair = |entry: walkdir::DirEntry| {
        (Path::new("/app").join(entry.path().strip_prefix(root).unwrap()), read_node(entry.path()))
    };
    entries.map(to_pair).collect()
}

/// A container with the rules of an engine.
#[derive(Debug, Default)]
struct Container {
    tree: Mutex<Tree>,
    /// For each of the next requests, the number of paths after which it fails.
    faults: Mutex<VecDeque<usize>>,
    read_only: Option<PathBuf>,
}

impl Container {
    fn apply<T>(
        &self,
        items: Vec<(T, PathBuf)>,
        apply: impl Fn(&mut Tree, T, PathBuf),
    ) -> Result<(), ClusterError> {
        let fault = self.faults.lock().unwrap().pop_front();
        let tree = &mut *self.tree.lock().unwrap();
        for (item, target) in items.into_iter().take(fault.unwrap_or(usize::MAX)) {
            for parent in target.ancestors().skip(1) {
                let node = tree.get(parent);
                assert!(matches!(node, None | Some(Node::Directory)), "{target:?} is in {node:?}");
            }
            if self.read_only.as_ref().is_some_and(|path| target.starts_with(path)) {
                return Err(ClusterError::request("read-only"));
            }
            apply(tree, item, target);
        }
        match fault {
            None => Ok(()),
            Some(count) if count % 2 == 0 => Err(ClusterError::request("rejected")),
            Some(_) => Err(ClusterError::Cancelled),
        }
    }
}

impl Destination for Container {
    fn spares(&self, _: &Path) -> bool {
        false
    }

    async fn write(&self, entries: Vec<(PathBuf, PathBuf)>) -> Result<(), ClusterError> {
        self.apply(entries, |tree, source, target| {
            for parent in target.ancestors().skip(1).take_while(|one| *one != Path::new("/app")) {
                tree.insert(parent.into(), Node::Directory);
            }
            let node = read_node(&source);
            let is_dir = node == Node::Directory;
            let old = tree.insert(target, node);
            assert!(old.is_none_or(|old| (old == Node::Directory) == is_dir), "{source:?}");
        })
    }

    async fn remove(&self, targets: Vec<PathBuf>) -> Result<(), ClusterError> {
        let items = targets.into_iter().map(|target| ((), target)).collect();
        self.apply(items, |tree, (), target| tree.retain(|path, _| !path.starts_with(&target)))
    }
}

/// A watched directory with its tasks.
struct Session {
    _directory: tempfile::TempDir,
    rule: Rule,
    snapshot: Snapshot,
    mirror: Mirror,
    image: Tree,
    tasks: Vec<(Container, Revisions)>,
}

#[derive(Debug, Clone)]
enum Step {
    Write(PathBuf, u8),
    CreateDirectory(PathBuf),
    Link(PathBuf, PathBuf),
    HardLink(PathBuf, PathBuf),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    Compare,
    /// Compares, and updates the tasks with these faults.
    Sync(Vec<usize>),
    Rebuild,
    StartTask,
}

impl Session {
    fn start(before: &[Step]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let rule = Rule::syncing(&directory.path().join("src"), &[], &[]);
        before.iter().for_each(|step| edit(&rule.path, step));
        let snapshot = Snapshot::default().scan(&rule).snapshot;
        let image = read_tree(&rule.path);
        let mirror = Mirror::default();
        let mut session =
            Self { _directory: directory, rule, snapshot, mirror, image, tasks: Vec::new() };
        session.play(&Step::StartTask);
        session
    }

    fn play(&mut self, step: &Step) {
        match step {
            Step::Compare => {
                let scan = self.snapshot.scan(&self.rule);
                self.snapshot = scan.snapshot;
                let targets =
                    scan.changes.iter().map(|one| self.rule.find_target(&one.path).unwrap());
                self.mirror.record(targets.zip(&scan.changes));
            }
            Step::Sync(faults) => {
                self.play(&Step::Compare);
                for (container, has) in &mut self.tasks {
                    *container.faults.lock().unwrap() = faults.iter().copied().collect();
                    let ended = self.mirror.update(has, container).now_or_never().unwrap();
                    assert_eq!(ended.is_ok(), self.mirror.list_due(has, container).is_empty());
                }
            }
            Step::Rebuild => {
                self.play(&Step::Compare);
                self.image = read_tree(&self.rule.path);
            }
            Step::StartTask => {
                let tree = Mutex::new(self.image.clone());
                self.tasks.push((Container { tree, ..Container::default() }, Revisions::new()));
            }
            step => edit(&self.rule.path, step),
        }
    }
}

/// Many random edits are impossible, such as a file below a file. They do nothing.
fn edit(root: &Path, step: &Step) {
    let create = |path: &Path| {
        let path = root.join(path);
        let _ = fs::create_dir_all(path.parent().unwrap());
        path
    };
    let _ = match step {
        Step::Write(path, byte) => fs::write(create(path), [*byte]),
        Step::CreateDirectory(path) => fs::create_dir(create(path)),
        Step::Link(path, target) => symlink(target, create(path)),
        Step::HardLink(from, to) => fs::hard_link(root.join(from), create(to)),
        Step::Rename(from, to) => fs::rename(root.join(from), create(to)),
        Step::Remove(path) => {
            fs::remove_file(root.join(path)).or_else(|_| fs::remove_dir_all(root.join(path)))
        }
        _ => Ok(()),
    };
}

fn any_path() -> impl Strategy<Value = PathBuf> {
    prop::collection::vec(prop::sample::select(&["a", "b", "ä b"][..]), 1..4)
        .prop_map(PathBuf::from_iter)
}

fn any_edit() -> impl Strategy<Value = Step> {
    let two = || (any_path(), any_path());
    prop_oneof![
        6 => (any_path(), any::<u8>()).prop_map(|(path, byte)| Step::Write(path, byte)),
        2 => any_path().prop_map(Step::CreateDirectory),
        3 => two().prop_map(|(path, target)| Step::Link(path, target)),
        1 => two().prop_map(|(from, to)| Step::HardLink(from, to)),
        5 => two().prop_map(|(from, to)| Step::Rename(from, to)),
        5 => any_path().prop_map(Step::Remove),
        1 => Just(Step::Remove(PathBuf::new())),
    ]
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => any_edit(),
        2 => Just(Step::Compare),
        4 => prop::collection::vec(0..4_usize, 0..4).prop_map(Step::Sync),
        1 => Just(Step::Rebuild),
        1 => Just(Step::StartTask),
    ]
}

proptest! {
    #[test]
    fn one_sync_without_faults_heals_every_task(
        before in prop::collection::vec(any_edit(), 0..10),
        steps in prop::collection::vec(any_step(), 0..60),
    ) {
        let mut session = Session::start(&before);
        steps.iter().chain([&Step::Sync(Vec::new())]).for_each(|step| session.play(step));
        let tree = read_tree(&session.rule.path);
        session.play(&Step::Compare);
        for (container, has) in &session.tasks {
            prop_assert_eq!(&*container.tree.lock().unwrap(), &tree);
            prop_assert_eq!(session.mirror.list_due(has, container), Vec::<&Path>::new());
        }
    }
}

#[test]
fn rejected_paths_do_not_hold_back_the_others() {
    let mut session = Session::start(&[]);
    session.tasks[0].0.read_only = Some("/app/locked".into());
    let has = |session: &Session, path: &str| {
        session.tasks[0].0.tree.lock().unwrap().contains_key(Path::new(path))
    };
    for name in ["a", "locked/a", "z"] {
        session.play(&Step::Write(name.into(), 1));
    }
    session.play(&Step::Sync(Vec::new()));
    assert!(has(&session, "/app/a") && has(&session, "/app/z"));
    for number in 0..2 * MAX_REJECTIONS {
        session.play(&Step::Write(format!("locked/{number}").into(), 1));
    }
    session.play(&Step::Sync(Vec::new()));
    session.play(&Step::Write("new".into(), 1));
    session.play(&Step::Sync(Vec::new()));
    assert!(has(&session, "/app/new") && !has(&session, "/app/locked/a"));
}
