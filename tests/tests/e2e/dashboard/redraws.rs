//! The page stays usable while a crash loop redraws it.
//!
//! The test replays variants of one real state, so that it decides when each redraw happens.

use serde_json::{Value, json};

use super::browser::Browser;

pub(super) const CRASH_LINK: &str = "[data-service=broken].failing a.error";

/// Returns a state with a crash loop, and connects the page to `replay` instead of the dashboard.
const START_REPLAY: &str = "return new Promise((resolve) => {
    window.live = new EventSource('api/live');
    live.onmessage = ({ data }) => {
        if (JSON.parse(data).crash_loops.length === 0) return;
        live.close();
        window.replay = { close() {}, addEventListener() {} };
        window.EventSource = function () { return replay; };
        dispatchEvent(new Event('online'));
        resolve(JSON.parse(data));
    };
})";

const END_REPLAY: &str =
    "window.EventSource = live.constructor; dispatchEvent(new Event('online'))";

/// Needs the start page with [`CRASH_LINK`], and ends on the page that the link opens.
pub(super) fn links_stay_usable(browser: &Browser) {
    let mut calm = browser.ask(START_REPLAY);
    calm["waiting"] = json!([]);
    let busy = add_tasks(&calm, 5);
    let keeps_focus = |selector: &str| {
        draw(browser, &busy);
        browser.ask_with(
            "(window.link = document.querySelector(arguments[0])).focus()",
            json!(selector),
        );
        draw(browser, &calm);
        browser.ask("return document.activeElement === link") == true
    };
    let moves_up = |state: &Value| {
        draw(browser, &busy);
        let before = locate_services(browser);
        draw(browser, state);
        locate_services(browser) < before
    };
    let mut recovered = calm.clone();
    recovered["crash_loops"] = json!([]);
    let mut updating = recovered.clone();
    updating["nodes"][0]["tasks"][0]["is_old"] = json!(true);

    let checks = [
        ("the link to the log keeps the focus", keeps_focus(CRASH_LINK)),
        ("a task keeps the focus", keeps_focus("[data-node] [data-task]:last-child a")),
        ("the link to the checks keeps the focus", keeps_focus("#summary a")),
        ("the services stay in a crash loop", !moves_up(&calm)),
        ("the services stay in an update", !moves_up(&updating)),
        ("the services move up afterwards", moves_up(&recovered)),
        ("a click survives a redraw", {
            draw(browser, &calm);
            browser.click_during(CRASH_LINK, || draw(browser, &busy));
            browser.ask("return location.hash.startsWith('#/logs/')") == true
        }),
    ];
    assert!(checks.iter().all(|(_, holds)| *holds), "{checks:?}");
    browser.ask(END_REPLAY);
}

/// Adds `count` pending tasks, and as many before the tasks of the first node.
fn add_tasks(state: &Value, count: usize) -> Value {
    let mut state = state.clone();
    let mut task = state["nodes"][0]["tasks"][0].clone();
    for number in 0..count {
        task["id"] = json!(format!("added-{number}"));
        state["nodes"][0]["tasks"].as_array_mut().unwrap().insert(0, task.clone());
        state["waiting"].as_array_mut().unwrap().push(task.clone());
    }
    state
}

fn draw(browser: &Browser, state: &Value) {
    let send =
        "replay.onmessage({ data: arguments[0] }); return new Promise(requestAnimationFrame)";
    browser.ask_with(send, json!(state.to_string()));
}

/// Returns the distance of the services from the top of the page, in pixels.
fn locate_services(browser: &Browser) -> i64 {
    browser.ask("return document.querySelector('#services').offsetTop").as_i64().unwrap()
}
