//! The dashboard in a real browser, and the terminal view.

mod beside;
pub(crate) mod browser;
mod redraws;
pub(crate) mod window;

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_tests::{Lab, Run, host, images::archive};

use self::{beside::Beside, browser::Browser, window::Window};
use crate::seen::{container, nodes, until};

/// A service that updates quickly, with images that all nodes have.
const CREATE: &str = "service create --quiet --no-resolve-image --name web --replicas 4 --update-order start-first \
                      --update-parallelism 0 --update-monitor 100ms localhost/nginx:1.22";

/// A service of a stack that responds at each node, even without a routing mesh.
const HOSTED: &str = "service create --quiet --no-resolve-image --name hosted --mode global \
                      --label com.docker.stack.namespace=shop \
                      --publish mode=host,target=80,published=8080 localhost/nginx:1.22";

/// Running tasks on the page, as `NODE TASK`.
const TASKS: &str = r#"return [...document.querySelectorAll('[data-task^="web."]')].filter((one) => one.querySelector('.runs'))
    .map((one) => `${one.closest('[data-node]')?.dataset.node} ${one.dataset.task}`)"#;

/// Whether the figures of a node and of a service are known, and have two samples.
const HAS_PLOTS: &str = r"return [...document.querySelectorAll('[data-node=worker1] .figure, [data-service=web] .figure')]
    .filter((one) => /^\d/.test(one.textContent) && one.querySelector('path').getAttribute('d').includes('L')).length === 5";

pub(crate) fn a_browser_follows_the_swarm() {
    let lab = Lab::with_machines("page");
    lab.up("--managers 3 --workers 1").succeeds();
    lab.skep("image load").args([archive("nginx-1.22"), archive("nginx-1.26")]).succeeds();
    lab.skep(CREATE).succeeds();
    lab.skep(HOSTED).succeeds();
    a_terminal_shows_it(&lab);
    one_is_deployed(&lab);
    // Without a selected cluster: the new file must not change which one is used.
    lab.bare(["file", "init", "--from-cluster"]).directory(lab.files()).succeeds();
    let dashboard = Beside::skep(&lab, "dashboard --allow-changes --probe hosted");
    let address = dashboard.line(|line| line.starts_with("http://127.0.0.1:"));
    strangers_are_refused(&address);

    let browser = Browser::start();
    browser.open(&address);
    browser.until("all tasks", || shown(&browser) == listed(&lab));
    let all = browser.ask("return document.querySelectorAll('[data-node]').length");
    assert_eq!(all, 4);
    assert_eq!(status(&address, &[]), 401, "the address works once");
    browser.until("a line in each plot", || browser.ask(HAS_PLOTS) == true);
    browser.is_accessible("swarm");
    a_page_with_missing_files_reloads(&browser);

    lab.skep("service scale web=7").succeeds();
    browser.until("seven tasks", || shown(&browser).len() == 7 && shown(&browser) == listed(&lab));
    an_update_is_drawn(&lab, &browser);
    checks_are_listed(&browser);
    answers_are_counted(&browser);
    a_stack_has_a_plan(&browser);
    a_crash_loop_leads_to_its_log(&lab, &browser);
    a_shell_is_in_a_task(&browser);
    a_button_drains_a_node(&lab, &browser);
    another_manager_is_used(&lab, &browser);
    dashboard.interrupt();
    lab.finish();
}

/// Simulates a cancelled request: browsers cancel them when a container starts on the host.
fn a_page_with_missing_files_reloads(browser: &Browser) {
    let fails = "window.before = true;
        document.querySelector('script[type=module]').dispatchEvent(new Event('error'))";
    browser.ask(fails);
    browser.until("the reloaded page", || {
        let reloaded =
            "return !window.before && document.querySelectorAll('[data-node]').length === 4";
        browser.ask(reloaded) == true
    });
}

fn shown(browser: &Browser) -> BTreeSet<String> {
    let tasks = browser.ask(TASKS);
    tasks.as_array().unwrap().iter().map(|one| one.as_str().unwrap().to_owned()).collect()
}

fn listed(lab: &Lab) -> BTreeSet<String> {
    let words = [
        "service",
        "ps",
        "web",
        "--filter",
        "desired-state=running",
        "--format",
        "{{.Node}} {{.Name}}",
    ];
    lab.skep("").args(words).succeeds().lines().into_iter().map(str::to_owned).collect()
}

/// The status of a request with these headers.
fn status(address: &str, headers: &[&str]) -> u16 {
    let headers = headers.iter().flat_map(|header| ["--header", header]);
    let words = ["--silent", "--output", "/dev/null", "--write-out", "%{http_code}", address];
    Run::program("curl").args(words).args(headers).succeeds().text().parse().unwrap()
}

fn strangers_are_refused(address: &str) {
    let (own, token) = address.split_once("/?token=").unwrap();
    let port = own.rsplit_once(':').unwrap().1;
    assert_eq!(status(own, &[]), 401);
    assert_eq!(status(&format!("{own}/?token={}x", &token[1..]), &[]), 401);
    assert_eq!(status(&format!("{own}/metrics"), &[]), 401);
    assert_eq!(status(address, &["Origin: http://evil.example"]), 403);
    assert_eq!(status(address, &[&format!("Host: evil.example:{port}")]), 403);
}

/// Old and new tasks are distinguishable during a rolling update.
fn an_update_is_drawn(lab: &Lab, browser: &Browser) {
    lab.skep("service update --detach --quiet --no-resolve-image --image localhost/nginx:1.26 web")
        .succeeds();
    browser.until("old beside new tasks", || {
        let both = "return ['.task.old', '.task.runs:not(.old)'].every((one) => document.querySelector(one))";
        browser.ask(both) == true
    });
    browser.picture("update");
    browser.until("the end of the update", || {
        let ended = "return !document.querySelector('.task.old, .task.ends') && !document.querySelector('[data-service=web] .label')";
        browser.ask(ended) == true && shown(browser).len() == 7
    });
    browser.click("[data-service=web] a");
    browser.until("seven slots with their past", || {
        browser.ask("return document.querySelectorAll('[data-slot] .past.shutdown').length") == 7
    });
    browser.is_accessible("service");
    browser.click("a.button");
    browser.until("the service's log", || {
        browser.ask(
            "return document.querySelector('#log')?.textContent.includes('start worker process')",
        ) == true
    });
    browser.is_accessible("log");
}

fn checks_are_listed(browser: &Browser) {
    browser.click("a[href='#/checks']");
    browser.until("the checks", || {
        browser.ask("return document.querySelector('main').textContent.includes('swarm-ca')")
            == true
    });
    browser.is_accessible("checks");
}

fn answers_are_counted(browser: &Browser) {
    browser.ask("location.hash = '#/'");
    browser.click("[data-service=hosted] a");
    browser.click("a[href^='#/probe/']");
    browser.until("answers of four nodes", || {
        let rows = "return [...document.querySelectorAll('[data-answers]')].map((row) => row.cells[2].textContent)";
        browser.ask(rows) == json!(["nginx/1.22.1", "nginx/1.22.1", "nginx/1.22.1", "nginx/1.22.1"])
    });
    browser.is_accessible("answers");
}

/// The stack's services, the planned changes, and metrics.
fn a_stack_has_a_plan(browser: &Browser) {
    browser.ask("location.hash = '#/'");
    browser.click(".stacks a");
    browser.until("the plan", || {
        let plan = "return document.querySelector('#report')?.textContent.includes('skep.toml')";
        browser.ask(plan) == true
    });
    let shown =
        "return [...document.querySelectorAll('[data-service]')].map((row) => row.dataset.service)";
    assert_eq!(browser.ask(shown), json!(["hosted"]));
    browser.is_accessible("stack");
    let metrics = browser.ask("return fetch('metrics').then((answer) => answer.text())");
    let metrics = metrics.as_str().unwrap();
    for part in [
        "skep_probe_requests_total{service=\"hosted\",node=\"worker1\",result=\"answered\"}",
        "skep_certificate_days{machine=\"worker1\",holder=\"engine\"} 1094",
        "skep_certificate_days{machine=\"worker1\",holder=\"node\"} ",
    ] {
        assert!(metrics.contains(part), "{part} is not in {metrics}");
    }
}

/// `skep ui` with its help, `skep top`, and the part of `skep status` that only a terminal gets.
fn a_terminal_shows_it(lab: &Lab) {
    let mut window = Window::skep(lab, &["ui"]);
    window.until("all nodes and tasks", |shown| {
        ["manager1", "manager3", "worker1", "web.1", "web.4", "hosted", "MiB"]
            .iter()
            .all(|name| shown.contains(name))
    });
    window.press("?");
    window.until("the keys", |shown| shown.contains("drain"));
    window.press("q");
    window.ends();

    let mut window = Window::skep(lab, &["top"]);
    window.until("the services", |shown| shown.contains("4/4") && !shown.contains('?'));
    window.press("t");
    window.until("the tasks", |shown| shown.contains("web.4"));
    window.press("q");
    window.ends();

    let mut window = Window::skep(lab, &["status"]);
    window.until("the overview", |shown| {
        shown.contains(":8080") && shown.contains("Last backup: none")
    });
    window.ends();
    assert!(!lab.skep("status").succeeds().text().contains("hosted"));
}

/// The deployed dashboard, which needs a password.
fn one_is_deployed(lab: &Lab) {
    let deploy = || {
        let ran = lab.skep("dashboard --deploy --port 8444").succeeds();
        let lines: Vec<String> = ran.lines().into_iter().map(str::to_owned).collect();
        let password = lines.last().unwrap().strip_prefix("Password: ").unwrap().to_owned();
        (lines[0].clone(), password)
    };
    let (address, password) = deploy();
    let ask = |user: &str| {
        let page = format!("{address}/api/about");
        let authority = lab.store().join("certs/ca.pem").display().to_string();
        let words = ["--silent", "--show-error", "--max-time", "20", "--cacert", &authority];
        let words = Run::program("curl").args(words).args(["--write-out", "%{http_code}", &page]);
        words.args(["--user", user]).succeeds().stdout
    };
    let seen = ask(&format!("me:{password}"));
    assert!(seen.contains(lab.cluster()) && seen.ends_with("200"), "{seen}");
    assert!(ask("me:guess").ends_with("401"));
    // A new deployment has a new password.
    let (_, next) = deploy();
    assert!(ask(&format!("me:{password}")).ends_with("401"));
    assert!(ask(&format!("me:{next}")).ends_with("200"));
    lab.skep("dashboard --remove").succeeds();
    assert_eq!(lab.skep("secret ls -q").succeeds().stdout, "");
    assert!(!lab.skep("service ls").succeeds().stdout.contains("skep-dashboard"));
}

fn a_crash_loop_leads_to_its_log(lab: &Lab, browser: &Browser) {
    let create = "service create --detach --quiet --no-resolve-image --name broken \
                  --restart-delay 100ms localhost/nginx:1.22 false";
    lab.skep(create).succeeds();
    browser.ask("location.hash = '#/'");
    browser.until("the crash loop", || {
        browser
            .ask_with("return !!document.querySelector(arguments[0])", json!(redraws::CRASH_LINK))
            == true
    });
    redraws::links_stay_usable(browser);
    browser.until("the log of the failed task", || {
        browser.ask("return document.querySelector('h1').textContent.startsWith('Log of ')") == true
    });
    lab.skep("service rm broken").succeeds();
}

/// Reports about a machine, and a shell.
fn a_shell_is_in_a_task(browser: &Browser) {
    browser.ask("location.hash = '#/'");
    browser.click("[data-node=worker1] h3 a");
    browser.click("a[href$='/images']");
    browser.until("the machine's images", || {
        browser.ask(
            "return document.querySelector('#report')?.textContent.includes('localhost/nginx')",
        ) == true
    });
    browser.is_accessible("report");
    browser.ask("history.back()");
    browser.click("td a[href^='#/shell/']");
    browser.until("a prompt", || {
        browser.ask("return /[#$] /.test(document.querySelector('#shell')?.textContent)") == true
    });
    browser.press("nginx -v\u{e007}");
    browser.until("what was asked for", || {
        browser.ask("return document.querySelector('#shell').textContent.includes('nginx version: nginx/1.2')")
            == true
    });
    browser.is_accessible("shell");
    browser.picture("shell");
}

fn a_button_drains_a_node(lab: &Lab, browser: &Browser) {
    let worker = nodes(lab)["worker1"].id.clone();
    browser.ask_with("location.hash = arguments[0]", json!(format!("#/node/{worker}")));
    browser.click("[data-change]");
    browser.is_accessible("node");
    assert_eq!(nodes(lab)["worker1"].availability, "active", "it was not confirmed yet");
    browser.click("#question-yes");
    until("worker1 as drained", || (nodes(lab)["worker1"].availability == "drain").then_some(()));
    browser.ask("location.hash = '#/'");
    browser.until("no task on worker1", || {
        let tasks = shown(browser);
        tasks.len() == 7 && !tasks.iter().any(|task| task.starts_with("worker1 "))
    });
}

fn another_manager_is_used(lab: &Lab, browser: &Browser) {
    let asked = "return document.querySelector('#summary').textContent.match(/from (\\S+)/)?.[1]";
    let lost = browser.ask(asked);
    let lost = lost.as_str().unwrap();
    host::docker(["kill", &container(lab, lost)]).succeeds();
    browser
        .until("another manager", || browser.ask(asked).as_str().is_some_and(|name| name != lost));
    browser.until("the lost one as lost", || {
        let label =
            format!("return document.querySelector('[data-node={lost}] .label.bad') !== null");
        browser.ask(&label) == true
    });
    let news = browser.ask("return document.querySelector('.news').textContent");
    assert!(news.as_str().unwrap().contains("connected to"), "{news}");
    browser.picture("lost");
    let said: Value = browser.ask("return document.querySelector('#trouble').textContent");
    assert_eq!(said, "", "there is a manager that answers");
}
