//! Terminal views of various swarms.

use ratatui::{Terminal, backend::TestBackend};
use skep_view::{api::Id, sample};

use super::*;

fn screen(picture: &Picture, view: &View, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, picture, view)).unwrap();
    terminal.backend().to_string()
}

fn lab() -> View {
    View { title: "lab".into(), ..View::default() }
}

#[test]
fn a_swarm_without_anything() {
    insta::assert_snapshot!(screen(&Picture::default(), &lab(), 80, 24));
}

#[test]
fn four_nodes_with_twenty_tasks() {
    insta::assert_snapshot!(screen(&sample::four().picture(), &lab(), 80, 24));
}

#[test]
fn a_rolling_update_on_four_nodes_of_which_one_is_down() {
    let picture = sample::update().picture();
    let view = View { service: 1, node: 1, news: vec!["web.6 runs on worker2".into()], ..lab() };
    insta::assert_snapshot!(screen(&picture, &view, 80, 24));
    let filtered = View { is_filtered: true, message: "Drain worker1? [y/N]".into(), ..view };
    insta::assert_snapshot!(screen(&picture, &filtered, 80, 24));
    let help = View { shows_help: true, ..lab() };
    insta::assert_snapshot!(screen(&picture, &help, 60, 20));
    insta::assert_snapshot!(screen(&picture, &lab(), 14, 12));
    for (width, height) in [(1, 1), (80, 2), (3, 50)] {
        screen(&picture, &help, width, height);
    }
}

#[test]
fn a_service_in_a_crash_loop_has_its_error() {
    let (service, task) = (Id::new("shop_api"), Id::new("t1"));
    let crash = CrashLoop { service, task, error: "task: non-zero exit (1)".into() };
    let view = View { crash_loops: vec![crash], ..lab() };
    insta::assert_snapshot!(screen(&sample::four().picture(), &view, 80, 20));
}

#[test]
fn fifty_nodes_with_a_thousand_tasks() {
    // The node that is chosen is on the screen, however many there are.
    let view = View { node: 49, ..lab() };
    insta::assert_snapshot!(screen(&sample::large().picture(), &view, 100, 40));
}

#[test]
fn a_log_cannot_act_on_the_terminal() {
    let said = |task: &str, text: &str, is_error| LogLine {
        task: task.into(),
        text: text.into(),
        is_error,
        ..LogLine::default()
    };
    let lines = [
        said("web.1", "GET / 200", false),
        said("web.2", "\u{1b}[2Jgone", true),
        said("", "End of log.", false),
    ];
    let view = View { log: Some(Log { name: "web".into(), lines: lines.into() }), ..lab() };
    let shown = screen(&sample::four().picture(), &view, 60, 14);
    assert!(!shown.contains('\u{1b}'), "{shown}");
    insta::assert_snapshot!(shown);
    let view = View { is_monochrome: true, ..view };
    let shown = screen(&sample::four().picture(), &view, 60, 14);
    assert!(shown.contains("web.1 GET") && shown.contains("web.2 ! "), "{shown}");
}

#[test]
fn the_title_says_that_the_quorum_is_lost() {
    let mut picture = sample::four().picture();
    (picture.managers.members, picture.managers.needed) = (3, 2);
    let shown = screen(&picture, &lab(), 80, 24);
    assert!(shown.contains("3 managers, no quorum "), "{shown}");
}
