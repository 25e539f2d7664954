//! Key bindings. Changes need a confirmation.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use skep_view::{
    Change, Picture,
    api::{Availability, Id},
};

use super::picture::View;

/// The effect of a key, apart from changes to the view.
#[derive(Debug, PartialEq)]
pub(super) enum Action {
    None,
    /// Quit after the change in progress.
    Quit,
    /// Quit at once.
    Interrupt,
    /// A confirmed change.
    Change(Change),
    /// Open this log, or close the open one.
    Log(Option<Target>),
    /// Open a shell in this task.
    Shell(Target),
}

/// A service or task, for its log or shell.
#[derive(Debug, PartialEq)]
pub struct Target {
    pub id: Id,
    /// The name for messages: `web.1 on worker1`.
    pub name: String,
}

const NO_TASK: &str = "the service has no task on this node";

/// Handles a key: updates the view, and returns any further effect.
pub(super) fn handle_key(
    key: KeyEvent,
    picture: &Picture,
    view: &mut View,
    waiting: &mut Option<Change>,
) -> Action {
    let is_interrupt =
        key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c');
    if is_interrupt {
        return Action::Interrupt;
    }
    // Ctrl-D and Ctrl-L have other meanings in a shell.
    if key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT) {
        return Action::None;
    }
    view.message.clear();
    if let Some(change) = waiting.take() {
        return match key.code {
            KeyCode::Char('y' | 'Y') => Action::Change(change),
            _ => Action::None,
        };
    }
    let (nodes, services) = (picture.nodes.len(), picture.services.len());
    let last = |count: usize| count.saturating_sub(1);
    match key.code {
        KeyCode::Esc if view.shows_help => view.shows_help = false,
        KeyCode::Char('l' | 't') | KeyCode::Esc if view.log.take().is_some() => {
            return Action::Log(None);
        }
        KeyCode::Char('q') | KeyCode::Esc => return Action::Quit,
        KeyCode::Left => view.node = view.node.saturating_sub(1),
        KeyCode::Right => view.node = (view.node + 1).min(last(nodes)),
        KeyCode::Up => view.service = view.service.saturating_sub(1),
        KeyCode::Down => view.service = (view.service + 1).min(last(services)),
        KeyCode::Char('f') => view.is_filtered = !view.is_filtered,
        KeyCode::Char('?') => view.shows_help = !view.shows_help,
        KeyCode::Char(key @ ('l' | 't')) => match find_log_target(key, picture, view) {
            Some(target) => return Action::Log(Some(target)),
            None => view.message = NO_TASK.to_owned(),
        },
        KeyCode::Char('x') => match find_selected_task(picture, view) {
            Some(target) => return Action::Shell(target),
            None => view.message = NO_TASK.to_owned(),
        },
        KeyCode::Char(key) => {
            if let Some((change, question)) = propose_change(key, picture, view) {
                view.message = format!("{question} [y/N]");
                *waiting = Some(change);
            }
        }
        _ => {}
    }
    Action::None
}

/// Keeps the selected node and service when others appear or disappear before them.
pub(super) fn keep_selection(before: &Picture, now: &Picture, view: &mut View) {
    if let Some(was) = before.nodes.get(view.node) {
        let place = now.nodes.iter().position(|node| node.id == was.id);
        view.node = place.unwrap_or(view.node.min(now.nodes.len().saturating_sub(1)));
    }
    if let Some(was) = before.services.get(view.service) {
        let place = now.services.iter().position(|row| row.id == was.id);
        view.service = place.unwrap_or(view.service.min(now.services.len().saturating_sub(1)));
    }
}

/// The log of the selected service, or of its task on the selected node.
fn find_log_target(key: char, picture: &Picture, view: &View) -> Option<Target> {
    if key == 'l' {
        let row = picture.services.get(view.service)?;
        return Some(Target { id: row.id.clone(), name: row.name.clone() });
    }
    find_selected_task(picture, view)
}

/// The selected service's task on the selected node.
fn find_selected_task(picture: &Picture, view: &View) -> Option<Target> {
    let node = picture.nodes.get(view.node)?;
    let task = node.tasks.iter().find(|task| task.service == view.service)?;
    Some(Target { id: task.id.clone(), name: format!("{} on {}", task.name, node.name) })
}

/// The change for a key, with its confirmation question.
fn propose_change(key: char, picture: &Picture, view: &View) -> Option<(Change, String)> {
    let node = || picture.nodes.get(view.node);
    let row = || picture.services.get(view.service);
    let is = |wanted: Availability| node().is_some_and(|node| node.availability == wanted);
    Some(match key {
        'd' if !is(Availability::Drain) => {
            let node = node()?;
            let question = format!("Drain {}? Its tasks move to other nodes.", node.name);
            (Change::Drain { node: node.id.clone() }, question)
        }
        'a' if !is(Availability::Active) => {
            let node = node()?;
            (Change::Activate { node: node.id.clone() }, format!("Activate {}?", node.name))
        }
        '+' | '-' => {
            let row = row().filter(|row| row.is_scaled)?;
            let to = if key == '+' { row.wanted + 1 } else { row.wanted.checked_sub(1)? };
            let change = Change::Scale { service: row.id.clone(), to: to as u64 };
            (change, format!("Scale {} to {to}?", row.name))
        }
        'R' => {
            let row = row()?;
            let question = format!("Restart all tasks of {}?", row.name);
            (Change::Restart { service: row.id.clone() }, question)
        }
        'r' => {
            let row = row()?;
            let question = format!("Roll {} back to its previous version?", row.name);
            (Change::RollBack { service: row.id.clone() }, question)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use skep_view::sample;

    use super::*;
    use crate::ui::picture::Log;

    #[test]
    fn changes_need_a_confirmation() {
        let picture = sample::four().picture();
        let (mut view, mut waiting) = (View { node: 1, ..View::default() }, None);
        let mut press = |key: char, view: &mut View| {
            handle_key(KeyEvent::from(KeyCode::Char(key)), &picture, view, &mut waiting)
        };
        assert_eq!(press('d', &mut view), Action::None);
        assert_eq!(view.message, "Drain worker1? Its tasks move to other nodes. [y/N]");
        assert_eq!(press('n', &mut view), Action::None);
        assert!(view.message.is_empty());
        assert_eq!(press('y', &mut view), Action::None, "the question is gone");
        view.service = 1;
        press('+', &mut view);
        assert_eq!(view.message, "Scale shop_api to 7? [y/N]");
        let scaled = Change::Scale { service: Id::new("shop_api"), to: 7 };
        assert_eq!(press('y', &mut view), Action::Change(scaled));
        // The node is active already.
        press('a', &mut view);
        assert!(view.message.is_empty());
    }

    #[test]
    fn paused_nodes_and_drained_nodes_that_are_down_can_be_activated() {
        let mut lists = sample::four();
        lists.nodes[1] = sample::node("worker1", "", "pause", "ready");
        lists.nodes[2] = sample::node("worker2", "", "drain", "down");
        let picture = lists.picture();
        for (node, name) in [(1, "worker1"), (2, "worker2")] {
            let (mut view, mut waiting) = (View { node, ..View::default() }, None);
            let key = KeyEvent::from(KeyCode::Char('a'));
            assert_eq!(handle_key(key, &picture, &mut view, &mut waiting), Action::None);
            assert_eq!(view.message, format!("Activate {name}? [y/N]"));
            let control = KeyEvent::new(KeyCode::Char('y'), KeyModifiers::CONTROL);
            assert_eq!(handle_key(control, &picture, &mut view, &mut waiting), Action::None);
            let yes = KeyEvent::from(KeyCode::Char('y'));
            let activate = Change::Activate { node: Id::new(name) };
            assert_eq!(
                handle_key(yes, &picture, &mut view, &mut waiting),
                Action::Change(activate)
            );
        }
    }

    #[test]
    fn the_selection_stays_at_its_node_and_service() {
        let mut lists = sample::four();
        let before = lists.picture();
        let mut view = View { node: 1, service: 3, ..View::default() };
        let selected = |picture: &Picture, view: &View| {
            let (node, row) = (&picture.nodes[view.node], &picture.services[view.service]);
            (node.name.clone(), row.name.clone())
        };
        let expected = selected(&before, &view);
        // The first of each.
        lists.nodes.retain(|node| node.hostname != "manager1");
        lists.services.retain(|service| service.spec.name != "agent");
        let now = lists.picture();
        keep_selection(&before, &now, &mut view);
        assert_eq!(selected(&now, &view), expected);
        assert_eq!((view.node, view.service), (0, 2));
        keep_selection(&now, &Picture::default(), &mut view);
        assert_eq!((view.node, view.service), (0, 0));
    }

    #[test]
    fn escape_closes_the_help_then_the_log_then_the_program() {
        let picture = sample::four().picture();
        let mut view = View { node: 1, service: 3, ..View::default() };
        let press = |key: KeyCode, view: &mut View| {
            handle_key(KeyEvent::from(key), &picture, view, &mut None)
        };
        let Action::Log(Some(target)) = press(KeyCode::Char('t'), &mut view) else { panic!() };
        assert_eq!(target.name, "web.1 on worker1");
        assert_eq!(press(KeyCode::Char('x'), &mut view), Action::Shell(target));
        view.log = Some(Log::default());
        press(KeyCode::Char('?'), &mut view);
        assert!(view.shows_help);
        assert_eq!(press(KeyCode::Esc, &mut view), Action::None);
        assert!(!view.shows_help && view.log.is_some());
        assert_eq!(press(KeyCode::Esc, &mut view), Action::Log(None));
        assert_eq!(press(KeyCode::Esc, &mut view), Action::Quit);
    }

    #[test]
    fn control_c_does_not_wait_for_a_change() {
        let key = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        let action = handle_key(key, &Picture::default(), &mut View::default(), &mut None);
        assert_eq!(action, Action::Interrupt);
    }
}
