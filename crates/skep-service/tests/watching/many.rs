//! Watching many services at once.

use super::*;

#[tokio::test]
async fn many_services_share_their_requests() {
    let ids: Vec<_> = (1..=100).map(|number| Id::new(format!("s{number}"))).collect();
    // s1 has its task, s2 lacks it, s100 was removed, and the others need none.
    let listed = ids[..99].iter().enumerate().map(|(place, id)| {
        json!({"ID": id, "Spec": {"Name": id, "UpdateConfig": {"Monitor": 1},
            "Mode": {"Replicated": {"Replicas": u8::from(place < 2)}}}})
    });
    let running = task(1, "t1", "worker1", "running", "running", &json!({}));
    let fake = Fake::start(vec![
        ("/services", vec![ok(listed.collect())]),
        ("/tasks", vec![ok(json!([running]))]),
        ("/nodes", vec![ok(nodes())]),
    ])
    .await;
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let context = Context::new(&events, &cancel).within(Duration::from_secs(3));
    let failed = fake.services.converge_all(&ids, context).await.unwrap();
    let failed: Vec<_> = failed.iter().map(|one| (one.service.as_str(), &one.reason)).collect();
    assert!(
        matches!(failed[..], [("s2", Reason::Late(_)), ("s100", Reason::Removed)]),
        "{failed:?}"
    );
    assert!(fake.asked().len() < ids.len(), "{:#?}", fake.asked());
}
