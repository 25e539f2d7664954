//! The responses that the readers of an observation share.

use serde_json::{Value, json};
use skep_engine::{Observation, fake::FakeEngine};
use tokio_util::sync::CancellationToken;

#[tokio::test]
async fn a_response_is_shared_until_a_change_or_the_end() {
    let mut responses = vec![(503, json!({"message": "no leader"}))];
    responses.extend((1..6).map(|number| (200, json!(number))));
    let routes = [("GET /nodes", responses), ("POST /swarm/leave", vec![(200, Value::Null)])];
    let fake = FakeEngine::start(routes).await;
    let cancel = &CancellationToken::new();
    let observation = Observation::default();
    let engine = fake.engine.observed(&observation);
    // Only the first response is an error.
    let read = async || engine.get_json::<u8>("/nodes", &[], cancel).await.ok();
    assert_eq!(read().await, None);
    assert_eq!(tokio::join!(read(), read()), (Some(1), Some(1)));
    engine.unobserved().post_json("/swarm/leave", &[], &(), cancel).await.unwrap();
    assert_eq!(read().await, Some(1));
    engine.post_json("/swarm/leave", &[], &(), cancel).await.unwrap();
    assert_eq!(read().await, Some(2));
    observation.renew();
    assert_eq!([read().await, read().await], [Some(3); 2]);
    drop(observation);
    assert_eq!([read().await, read().await], [Some(4), Some(5)]);
}
