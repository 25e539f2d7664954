//! A headless browser, controlled through WebDriver.

use std::{net::TcpListener, ops::Range, path::PathBuf, time::Duration};

use fantoccini::{
    Client, ClientBuilder, Locator,
    actions::{InputSource, MOUSE_BUTTON_LEFT, MouseActions, PointerAction},
};
use hyper_util::client::legacy::connect::HttpConnector;
use serde_json::{Value, json};
use skep_tests::lab::target;
use tokio::runtime::Runtime;

use super::beside::Beside;
use crate::seen::until_within;

/// Time limit for changes on the page, most of which the swarm needs.
const PATIENCE: Duration = Duration::from_secs(60);

/// Window widths in pixels: phone and desktop.
const WIDTHS: [u32; 2] = [500, 1280];

/// Ports for the driver, below the ephemeral ones. With port 0 it takes a free one of IPv6, and exits if a connection
/// of another test has that port in IPv4.
const PORTS: Range<u16> = 9515..9615;

/// Runs the accessibility checks.
const CHECK: &str = "const [done] = arguments;
    axe.run().then(({ violations }) => done(violations.map((one) => [one.id, one.nodes.map((node) => node.html)])));";

/// Aims and clicks in one step. WebDriver's own click takes several, and reports success if a live update has moved the
/// element in between.
const CLICK: &str = "const element = document.querySelector(arguments[0]);
    element?.scrollIntoView({ block: 'nearest' });
    const box = element?.getClientRects()[0];
    const is_hit = !!box && element.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2));
    if (is_hit) element.click();
    return is_hit";

/// A browser with one page.
pub(super) struct Browser {
    client: Client,
    runtime: Runtime,
    /// Ends the browser when dropped.
    _driver: Beside,
}

/// The script for accessibility checks, if it is installed.
pub(crate) fn axe() -> PathBuf {
    target().join("tools/axe_playwright_python/axe.min.js")
}

impl Browser {
    pub(super) fn start() -> Self {
        let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
        let port = PORTS.clone().find(is_free).expect("a port is free");
        let driver = Beside::program("chromedriver", &[&format!("--port={port}")]);
        driver.line(|line| line.contains("started successfully on port"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // Chromium's sandbox does not support root, and /dev/shm may be small.
        let args =
            ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--window-size=1280,900"];
        let wanted = json!({"goog:chromeOptions": {"args": args}});
        let client = runtime.block_on(async {
            let mut builder = ClientBuilder::new(HttpConnector::new());
            builder.capabilities(wanted.as_object().unwrap().clone());
            builder.connect(&format!("http://127.0.0.1:{port}")).await.expect("a browser starts")
        });
        Self { client, runtime, _driver: driver }
    }

    #[track_caller]
    pub(super) fn open(&self, address: &str) {
        self.runtime.block_on(self.client.goto(address)).expect("a page opens");
    }

    /// Runs a script in the page and returns its result.
    #[track_caller]
    pub(super) fn ask(&self, script: &str) -> Value {
        self.ask_with(script, Value::Null)
    }

    #[track_caller]
    pub(super) fn ask_with(&self, script: &str, argument: Value) -> Value {
        self.runtime.block_on(self.client.execute(script, vec![argument])).expect("a script runs")
    }

    /// Polls until the condition holds, and saves a screenshot if it does not.
    #[track_caller]
    pub(super) fn until(&self, what: &str, is_so: impl Fn() -> bool) {
        self.picture_unless(|| until_within(PATIENCE, what, || is_so().then_some(())));
    }

    #[track_caller]
    fn picture_unless(&self, work: impl FnOnce()) {
        if let Err(reason) = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)) {
            self.picture("failed");
            std::panic::resume_unwind(reason);
        }
    }

    /// Clicks an element once it is visible and uncovered.
    #[track_caller]
    pub(super) fn click(&self, selector: &str) {
        self.until(selector, || self.ask_with(CLICK, json!(selector)) == true);
    }

    /// Presses the mouse button on an element, calls `meanwhile`, and releases the button at the same place.
    #[track_caller]
    pub(super) fn click_during(&self, selector: &str, meanwhile: impl FnOnce()) {
        let perform = |action| {
            let actions = MouseActions::new("mouse".into()).then(action);
            self.runtime.block_on(self.client.perform_actions(actions)).expect("the mouse works");
        };
        self.ask_with(
            "document.querySelector(arguments[0]).scrollIntoView({ block: 'nearest' })",
            json!(selector),
        );
        let element = self
            .runtime
            .block_on(self.client.find(Locator::Css(selector)))
            .expect("the element exists");
        perform(PointerAction::MoveToElement { element, duration: None, x: 0.0, y: 0.0 });
        perform(PointerAction::Down { button: MOUSE_BUTTON_LEFT });
        meanwhile();
        perform(PointerAction::Up { button: MOUSE_BUTTON_LEFT });
    }

    /// Types into the focused element.
    #[track_caller]
    pub(super) fn press(&self, keys: &str) {
        self.runtime.block_on(async {
            let focused = self.client.active_element().await.expect("something has the focus");
            focused.send_keys(keys).await.expect("it takes keys");
        });
    }

    /// Saves a screenshot as `target/e2e/dashboard-NAME.png`.
    pub(super) fn picture(&self, name: &str) {
        let image = self.runtime.block_on(self.client.screenshot()).expect("a picture is taken");
        let directory = target().join("e2e");
        fs_err::create_dir_all(&directory).expect("a directory can be made");
        fs_err::write(directory.join(format!("dashboard-{name}.png")), image).expect("it is kept");
    }

    /// Checks accessibility and layout, for a desktop and a phone.
    #[track_caller]
    pub(super) fn is_accessible(&self, name: &str) {
        let axe = fs_err::read_to_string(axe()).expect("`cargo xtask setup` brings it");
        self.ask(&axe);
        let found = self.runtime.block_on(self.client.execute_async(CHECK, Vec::new()));
        assert_eq!(found.expect("it is checked"), json!([]), "the page `{name}`");
        for width in WIDTHS {
            let size = self.runtime.block_on(self.client.set_window_size(width, 900));
            size.expect("a window has a size");
            self.picture(&format!("{name}-{width}"));
            let hidden = self.ask("return document.documentElement.scrollWidth - innerWidth");
            assert!(
                hidden.as_i64() <= Some(0),
                "{hidden} pixels of `{name}` do not fit into {width}"
            );
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The driver also ends it.
        let _ = self.runtime.block_on(self.client.clone().close());
    }
}
