//! Tasks that have not passed the automatic health check.

use super::*;

#[tokio::test]
async fn the_waiting_task_is_the_cause_rather_than_an_old_failure() {
    let check = json!({"Healthcheck": {"Test": ["CMD", "/.skep-health/start"]}});
    let mut waiting = task(1, "t2", "worker1", "running", "starting", &json!({}));
    waiting["Spec"]["ContainerSpec"] = check.clone();
    let old = task(1, "t1", "worker1", "shutdown", "failed", &json!({}));
    let log = json!([{"ExitCode": 11, "Output": "a warning\nit answers 500 to GET /\n"}]);
    let container = json!({"Config": check, "State": {"Running": true, "Health": {"Log": log}}});
    let fake = Fake::start(vec![
        ("/services/s1", vec![service(1, &Value::Null)]),
        ("/nodes", vec![ok(nodes())]),
        ("/tasks", vec![ok(json!([old, waiting]))]),
        ("/containers/json", vec![ok(json!([{"Id": "c"}]))]),
        ("/containers/c/json", vec![ok(container)]),
    ])
    .await;
    let engines = [(Id::new("id-worker1"), fake.services.engine().clone())];
    let services = fake.services.clone().with_node_engines(engines.into());
    let events = Events::none();
    let cancel = CancellationToken::new();
    let context = Context::new(&events, &cancel).within(Duration::ZERO);
    let cause = short(services.converge(&Id::new("s1"), context).await.unwrap()).cause.unwrap();
    assert_eq!(
        cause.to_string(),
        "task web.1 (t2) on worker1 is starting: it answers 500 to GET /"
    );
}
