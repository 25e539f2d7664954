//! Plays each guard through each front end that can meet it, on the hosts of [`production`](crate::production). The changes
//! are those of a second project, `blog`.

use skep_process::Program;
use skep_tests::{Lab, run, session::Session};

use self::Attempt::{Keys, Shell};
use crate::dashboard::window::Window;

/// A change that must meet a guard.
enum Attempt {
    /// Commands of `blog.sh`, and lines of their output.
    Shell(&'static str, &'static str),
    /// A key of `skep ui`, and the text that follows its confirmation. The test runs the commands while the
    /// view is open.
    Keys(&'static str, &'static str, Option<&'static str>),
}

struct Guard {
    name: &'static str,
    prepare: &'static str,
    /// By front end.
    attempts: &'static [(&'static str, Attempt)],
    /// Checks that the attempts have changed nothing, and cleans up.
    finish: &'static str,
}

const GUARDS: [Guard; 8] = [
    Guard {
        name: "ownership",
        prepare: "in_blog other",
        attempts: &[
            (
                "up",
                Shell(
                    "in_blog other && ann up --yes",
                    "error: stack blog belongs to another project, blog-…",
                ),
            ),
            (
                "plan",
                Shell(
                    "in_blog other && ann plan",
                    "warning: `skep up --name prod` refuses this plan: stack blog belongs to…",
                ),
            ),
            (
                "watch",
                Shell(
                    "in_blog other && on_save : belongs",
                    "… stack blog belongs to another project…",
                ),
            ),
            (
                "library",
                Shell("in_blog other && ! program", "…stack blog belongs to another project…"),
            ),
        ],
        finish: "ann plan --detailed-exitcode",
    },
    Guard {
        name: "attach",
        prepare: "mkdir $ANN/job $XDG_RUNTIME_DIR/job",
        attempts: &[(
            "library",
            Shell(
                "SKEP_HOME=$ANN/job XDG_RUNTIME_DIR=$XDG_RUNTIME_DIR/job program",
                "web3 is Running",
            ),
        )],
        finish: "rm -r $XDG_RUNTIME_DIR/job && ann plan --detailed-exitcode",
    },
    Guard {
        name: "protect",
        prepare: "write_blog 81",
        attempts: &[
            ("up", Shell("unnamed up --yes", "error: cluster prod is protected…")),
            (
                "service",
                Shell("unnamed service rm blog_mailer", "error: cluster prod is protected…"),
            ),
            ("library", Shell("program cautiously", "Error: Protected…")),
            (
                "watch",
                Shell(
                    "git checkout . && on_save 'bob_adds cron; write_blog 82 mailer' protected",
                    "… cluster prod is protected…",
                ),
            ),
        ],
        finish: "git checkout . && ann service inspect blog_mailer blog_cron",
    },
    Guard {
        name: "a colleague's work",
        prepare: "ann plan | grep 'bob.* has deployed commit'",
        attempts: &[
            (
                "up",
                Shell(
                    "ann up </dev/null",
                    "… has deployed commit …\nerror: confirmation required…",
                ),
            ),
            (
                "library",
                Shell(
                    "write_blog 82 mailer cron && program cautiously",
                    "Error: Unconfirmed…has deployed commit…",
                ),
            ),
            (
                "watch",
                Shell(
                    "git checkout . && git pull -q ../../bob/blog && on_save 'bob_adds cron backup; write_blog 82 mailer cron' confirmation --name=prod",
                    "… confirmation required…",
                ),
            ),
        ],
        finish: "ann service inspect blog_cron blog_backup && git checkout . && git pull -q ../../bob/blog",
    },
    Guard {
        name: "lock",
        prepare: "on_save 'hold_lock; write_blog 82 mailer cron backup' 'waiting for cluster prod'",
        attempts: &[
            ("up", Shell("ann up --timeout 1s", "error: cluster prod is still locked by carl…")),
            (
                "stack",
                Shell(
                    "ann stack rm --timeout 1s blog",
                    "error: cluster prod is still locked by carl…",
                ),
            ),
            ("library", Shell("timeout 3 $PROGRAM prod skep.prod.toml; [ $? = 124 ]", "")),
            (
                "dashboard",
                Shell(
                    r#"post '' "{\"do\": \"drain\", \"node\": \"$(node_id web3)\"}""#,
                    "cluster prod is still locked by carl…\nstatus 409",
                ),
            ),
            ("ui", Keys("d", "still locked by carl", None)),
        ],
        finish: "omits Drain ann node ls && visit_blog | grep 81 && release_lock && ann up",
    },
    Guard {
        name: "data",
        // The docker CLI gives the volume no name.
        prepare: "ann ssh web1 docker service create -d --name older --init --no-resolve-image --constraint node.hostname==web1 \
                  --mount dst=/data $BASE sleep 1d && await ann service exec older touch /data/row",
        attempts: &[
            (
                "dashboard",
                Shell(
                    r#"post '' "{\"do\": \"drain\", \"node\": \"$(node_id web1)\"}""#,
                    "…the next task of older starts with an empty volume at /data…\nstatus 409",
                ),
            ),
            ("ui", Keys("d", "next task of older", None)),
            (
                "node",
                Shell(
                    "ann node drain web1",
                    "error: the next task of older starts with an empty volume at /data…",
                ),
            ),
            ("service", Shell("ann service scale older=2", "error: older has data at /data, …")),
        ],
        finish: "ann service exec older rm /data/row && ann ssh web1 docker service rm older",
    },
    Guard {
        name: "a warning",
        prepare: "ann service create -q --name pinned --init --no-resolve-image --update-monitor 100ms \
                  --constraint node.hostname==web1 --mount src=rows,dst=/data $BASE sleep 1d",
        attempts: &[
            (
                "dashboard",
                Shell(
                    r#"post '?ask' "{\"do\": \"drain\", \"node\": \"$(node_id web1)\"}""#,
                    "…the tasks of pinned wait for it…\nstatus 428",
                ),
            ),
            ("ui", Keys("d", "stays on web1", None)),
        ],
        finish: "omits Drain ann node ls && ann service rm pinned && await ann volume rm rows",
    },
    Guard {
        name: "routes",
        prepare: "visit_blog | grep 82",
        attempts: &[
            ("stack", Shell("ann stack rollback blog && visit_blog", "81")),
            (
                "dashboard",
                Shell(
                    r#"post '' "{\"do\": \"roll-back\", \"service\": \"$(app_id)\"}" && visit_blog"#,
                    "status 204\n82",
                ),
            ),
            ("ui", Keys("r", "rollback completed", Some("await 'visit_blog | grep 81'"))),
            ("service", Shell("ann service rollback blog_app && visit_blog", "82")),
        ],
        finish: "ann stack rm blog && ! visit_blog | grep 82 && cd $ANN/shop && omits blog ann plan && curl -f https://shop.example",
    },
];

/// Deploys the blog beside the shop, from a file that lacks one of their hosts. Bob has a clone, and `other` is a third
/// project with a stack of the same name.
const PREPARATION: &str = "## A second project leaves the first alone
```console
$ create_blog first '--host web1 --host web2 --host web3' && create_blog other '--host web1 --host web2 --host web3'
$ in_blog && cp skep.prod.toml .. && sed -i '/^name = \"web3\"/,/^role/d' skep.prod.toml && sed -i -z 's/\\[\\[node\\]\\]\\n\\n\\[stack/[stack/' skep.prod.toml
$ write_blog 81 mailer && ann up --yes && cp ../skep.prod.toml . && commit mailer && ann up && git clone -q . ../../bob/blog
warning: … it stays, because another project may need it…
$ visit_blog && curl https://shop.example && ann node ls
81
<h1>Wax for sale</h1>
… web3 Ready Active …
$ cd $ANN/shop && omits 'blog|proxy' ann plan
```";

pub(crate) fn play_all(lab: &Lab, session: &Session<'_>) {
    let follow = |title: &str, commands: &str, lines: &str| {
        session.follow(
            &format!("## {title}\n```console\n$ in_blog && {{ {commands}; }}\n{lines}\n```")
                .replace("\n\n", "\n"),
        );
    };
    session.follow(PREPARATION);
    for Guard { name, prepare, attempts, finish } in &GUARDS {
        follow(&format!("Before {name}"), prepare, "");
        for (front_end, attempt) in *attempts {
            let title = format!("{name} through {front_end}");
            match attempt {
                Shell(commands, lines) => follow(&title, commands, lines),
                Keys(keys, text, commands) => {
                    let mut window = open_view(lab);
                    window.press(&format!("{keys}y"));
                    window.until(&title, |shown| shown.contains(text));
                    window.press("n");
                    commands.inspect(|commands| follow(&title, commands, ""));
                    window.press("q");
                    window.ends();
                }
            }
        }
        follow(&format!("After {name}"), finish, "");
    }
}

/// Opens `skep ui`, in which `web1` and `blog_app` are selected.
fn open_view(lab: &Lab) -> Window {
    let skep = Program::new(run::skep()).args(["--name", "prod", "ui"]).directory(lab.files());
    let mut window = Window::of(
        lab.environment().into_iter().fold(skep, |skep, (name, value)| skep.env(name, value)),
    );
    window.until("the blog", |shown| shown.contains("blog_app"));
    window
}
