use std::fs;

use skep_model::Events;
use tokio_util::sync::CancellationToken;

use super::*;
use skep_access::Settings;

/// Writes a cluster file into `directory`, and returns its spec for the cluster `lab`.
async fn load_spec(directory: &Path, text: &str) -> Result<ClusterSpec, ClusterError> {
    let path = directory.join("skep.toml");
    fs::write(&path, text).unwrap();
    let home = Home::open(Settings::of_test(directory)).unwrap();
    let variables = BTreeMap::from([
        ("TAG".to_owned(), "1.26".to_owned()),
        ("DOCKER_AUTH_CONFIG".into(), r#"{"auths": {"ghcr.io": {"auth": "YTpi"}}}"#.into()),
    ]);
    let environment = UserEnvironment { variables: &variables, home_directory: None };
    let events = Events::none();
    let cancel = CancellationToken::new();
    let name = "lab".parse().unwrap();
    let context = Context::new(&events, &cancel);
    ClusterFile::read(path)?.to_spec(&home, &name, environment, context).await
}

#[tokio::test]
async fn paths_start_at_the_file_and_variables_are_the_given_ones() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::write(path("compose.yaml"), "services: {web: {image: 'nginx:${TAG}'}}").unwrap();
    fs::write(path("setup.sh"), "true").unwrap();
    fs::write(path("app.tar"), "").unwrap();
    let text = r#"
            name = "other"
            images = ["app.tar", "redis:7"]
            machine = { script = "setup.sh" }
            stack.shop.compose = ["compose.yaml"]
        "#;
    let spec = load_spec(directory.path(), text).await.unwrap();
    assert!(matches!(&spec.nodes, cluster::Nodes::Exactly(nodes) if nodes.len() == 4));
    assert_eq!(spec.images, [path("app.tar").display().to_string(), "redis:7".into()]);
    assert_eq!(spec.scripts, BTreeMap::from([(path("setup.sh"), b"true".to_vec())]));
    assert_eq!(spec.stacks.unwrap()[0].services[0].image, "nginx:1.26");
    assert_eq!(spec.of_file.unwrap().as_str(), "other");
}

#[tokio::test]
async fn a_stack_has_env_files_and_profiles_also_in_the_expanded_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::write(path("a.yaml"), "services: {web: {image: '$NAME:$TAG', profiles: [dev]}}").unwrap();
    fs::write(path(".env"), "NAME=nginx\nTAG=1.22").unwrap();
    let text = "stack.shop = { compose = ['a.yaml'], env-file = ['.env'], profiles = ['dev'] }";
    fs::write(path("short.toml"), text).unwrap();
    let expanded = ClusterFile::read(path("short.toml")).unwrap().to_expanded_text(None);
    for text in [text, &expanded.unwrap()] {
        let spec = load_spec(directory.path(), text).await.unwrap();
        assert_eq!(spec.stacks.unwrap()[0].services[0].image, "nginx:1.26");
    }
}

#[tokio::test]
async fn only_existing_logins_are_passed_and_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let compose = "services: {a: {image: ghcr.io/a}, b: {image: quay.io/b}, c: {build: .}}";
    fs::write(directory.path().join("a.yaml"), compose).unwrap();
    fs::write(directory.path().join("Dockerfile"), "FROM scratch").unwrap();
    for (key, registries, marked) in [("", vec![], 0), ("registry-auth = true", vec!["ghcr.io"], 2)]
    {
        let text = format!("[stack.shop]\ncompose = ['a.yaml']\n{key}");
        let spec = load_spec(directory.path(), &text).await.unwrap();
        assert_eq!(Vec::from_iter(spec.deployments[0].options.credentials.keys()), registries);
        let services = spec.stacks.iter().flatten().flat_map(|project| &project.services);
        let labels = services.filter_map(|one| one.spec["Labels"].get("skep.registry-auth"));
        assert_eq!(labels.count(), marked);
    }
}

#[tokio::test]
async fn host_names_add_a_proxy_and_are_local_in_a_local_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let load = async |services: &str, keys: &str| {
        fs::write(directory.path().join("a.yaml"), format!("services: {{{services}}}")).unwrap();
        load_spec(directory.path(), &format!("{keys}\nstack.shop.compose = ['a.yaml']")).await
    };
    let web = "web: {image: a, x-skep-https: {host: shop.example, port: 80}}";
    for (keys, host, is_ordered) in [
        ("publish = ['9443:443']", "shop.localhost", false),
        (
            "publish = ['9443:443']\nproxy.acme-server = 'https://localhost/dir'",
            "shop.example",
            true,
        ),
    ] {
        let spec = load(web, keys).await.unwrap();
        let proxy = spec.deployments[0].as_proxy().unwrap();
        assert_eq!((&*proxy.routes[0].hosts[0], proxy.acme.is_some()), (host, is_ordered));
        assert_eq!((proxy.https_port, spec.publish.len()), (9443, 2));
    }
    assert_eq!(load("web: {image: a}", "").await.unwrap().deployments.len(), 1);
    for (other, keys, expected) in [
        (
            "b: {image: a, x-skep-https: {host: SHOP.example, port: 1}}",
            "",
            "both have the host name",
        ),
        ("b: {image: a, ports: ['443:443']}", "", "shop_b publishes port 443"),
        ("", "proxy.acme-server = 'https://{env.HOME}'", "not an https URL"),
        ("", "proxy.certificates = [{certificate = 'a.yaml', key = 'a.yaml'}]", "PEM"),
        ("", "proxy.trusted-proxies = ['::1', '10.0.0.0/8', '{env.A}']", "not `{env.A}`"),
        ("", "proxy.proxy-protocol = true", "needs the addresses of your load balancers"),
        ("", "proxy.nodes = []", "is empty"),
        ("", "proxy.nodes = ['a', 'b', 'a']", "`a` twice"),
        (
            "",
            "proxy = {nodes = ['a', 'b'], acme-server = 'https://a', image = 'caddy:2.7'}",
            "needs Caddy 2.8",
        ),
        ("", "proxy.imgae = 'a'", "did you mean `image`?"),
    ] {
        let error = load(&format!("{web}, {other}"), keys).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_file_without_keys_pulls_and_rolls_back() {
    let directory = tempfile::tempdir().unwrap();
    let compose = "services: {a: {image: a, pull_policy: always}, b: {image: b}}";
    fs::write(directory.path().join("a.yaml"), compose).unwrap();
    let spec = load_spec(directory.path(), "stack.shop.compose = ['a.yaml']").await.unwrap();
    assert_eq!(Vec::from_iter(&spec.deployments[0].workflow().always_pulled), ["shop_a"]);
    assert!(spec.deployments[0].options.rolls_back);
}

#[tokio::test]
async fn errors_name_their_file() {
    let directory = tempfile::tempdir().unwrap();
    for (text, expected) in [
        ("title = 'lab'", "skep.toml: line 1, column 1"),
        ("edition = 2028", "skep.toml: `edition` is retired"),
        ("ca-certificates = ['root.pem']", "root.pem: "),
        ("machine = { script = 'setup.sh' }", "setup.sh: "),
        ("machine = { mounts = ['src:/src'] }", "directory src: "),
        ("stack.shop.compose = ['compose.yaml']", "compose.yaml: "),
    ] {
        let error = load_spec(directory.path(), text).await.unwrap_err();
        assert!(matches!(error, ClusterError::Request { .. }), "{text}: {error}");
        assert!(error.to_string().contains(expected), "{text}: {error}");
    }
}
