use skep_engine::fake::FakeEngine;
use skep_model::Events;

use super::*;

/// Returns builds without files, each given with its bases.
fn describe_builds(context: &Path, all: &[(&str, &[&str])]) -> BTreeMap<String, Build> {
    let describe = |(service, bases): &(&str, &[&str])| {
        let mut build = Build::default();
        build.context = context.display().to_string();
        build.inline = Some("FROM scratch".into());
        build.bases = bases.iter().map(ToString::to_string).collect();
        ((*service).to_owned(), build)
    };
    all.iter().map(describe).collect()
}

/// Runs builds without the docker CLI. Returns their result, and the images that the engine was asked to pull or build.
async fn run_builds(
    builds: &BTreeMap<String, Build>,
    pull_status: u16,
) -> (Result<(), ClusterError>, Vec<String>) {
    let fake = FakeEngine::start([
        ("POST /images/create", vec![(pull_status, json!({"message": "access denied"}))]),
        ("POST /build", vec![(200, json!({}))]),
        ("GET /info", vec![(200, json!({}))]),
        ("GET /images/json", vec![(200, json!([]))]),
    ])
    .await;
    let builder = Builder { engine: fake.engine.clone(), options: None, architecture: None };
    let builds = ImageBuilds::new(Some(builder), ImageBuild::list(builds));
    let result = builds.run(Context::new(&Events::none(), &CancellationToken::new())).await;
    let name_image = |request: String| {
        let request = request.replace("%3A", ":").replace("%2F", "/");
        let image = request.strip_prefix("POST ")?.split_once('=')?.1;
        Some(image.trim_start_matches("localhost:0/").split([':', '&']).next()?.to_owned())
    };
    (result, fake.requests().into_iter().filter_map(name_image).collect())
}

#[tokio::test]
async fn other_images_are_pulled_before_a_build_with_a_base() {
    let context = tempfile::tempdir().unwrap();
    let mut builds = describe_builds(context.path(), &[("app", &["base"]), ("base", &[])]);
    builds.get_mut("app").unwrap().pulls.insert("tools:2".into());
    let (result, images) = run_builds(&builds, 200).await;
    result.unwrap();
    assert_eq!(images, ["base", "tools", "app"]);

    let (result, images) = run_builds(&builds, 403).await;
    assert!(
        matches!(result, Err(ClusterError::Build { output, .. }) if output == ["access denied"])
    );
    assert_eq!(images, ["base", "tools"]);
}

#[tokio::test]
async fn every_build_runs_after_those_of_its_bases_that_are_built() {
    let context = tempfile::tempdir().unwrap();
    let all: [(_, &[_]); 3] = [("a", &["b", "c"]), ("b", &["c"]), ("c", &["removed"])];
    let (result, images) = run_builds(&describe_builds(context.path(), &all), 200).await;
    result.unwrap();
    assert_eq!(images, ["c", "b", "a"]);
}

#[test]
fn a_build_removes_the_tags_of_earlier_ones_and_no_others() {
    let build = ImageBuild::list(&describe_builds("/app".as_ref(), &[("web", &[])])).remove(0);
    let [earlier, result] = ["1", "2"].map(|digest| build.name_prefix() + digest);
    let sent = "localhost:0/web:abc";
    let cases: [(&[&str], _, &[&str]); 7] = [
        (&[&earlier, sent], false, &[&earlier, sent]),
        (&[&earlier, sent], true, &[&earlier]),
        (&[&earlier, &result, sent], false, &[&earlier]),
        (&[sent, "localhost:0/other:abc"], false, &[sent]),
        (&[sent], true, &[]),
        (&[sent, "web:latest"], false, &[]),
        (&[sent, "localhost:0/web:build-elsewhere-1"], false, &[]),
    ];
    for (tags, is_node, expected) in cases {
        let tags = Vec::from_iter(tags.iter().map(ToString::to_string));
        assert_eq!(build.list_obsolete_tags(&tags, &result, is_node), expected, "{tags:?}");
    }
}
