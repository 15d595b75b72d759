use std::time::Duration;

use outrigger_kube::FakeApi;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::*;

const PATH: &str = "/apis/coordination.k8s.io/v1/namespaces/system/leases/outrigger";

fn election(identity: &str) -> Election {
    let text = str::to_owned;
    Election {
        namespace: text("system"),
        lease: text("outrigger"),
        identity: text(identity),
        watches: vec![text("shop")],
    }
}

fn ghost() -> Value {
    let spec = json!({"holderIdentity": "ghost", "renewTime": "2999-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15});
    json!({"metadata": {"name": "outrigger", "uid": "u"}, "spec": spec})
}

fn holder(api: &FakeApi) -> Option<String> {
    api.get(PATH)?["spec"]["holderIdentity"].as_str().map(str::to_owned)
}

async fn lead(api: &FakeApi, identity: &str) -> Leadership {
    Leadership::won(api.client(), &election(identity)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_holder_from_the_future_is_waited_for_as_long_as_any_other() {
    let api = FakeApi::default();
    api.put(PATH, ghost());
    let began = Instant::now();
    let leadership = lead(&api, "a").await;
    let took = began.elapsed();
    assert!(took >= LASTS && took <= LASTS + EVERY, "{took:?}");
    assert_eq!(holder(&api).as_deref(), Some("a"));
    drop(leadership);
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_is_deleted_is_free_at_once() {
    let api = FakeApi::default();
    api.put(PATH, ghost());
    let client = api.client();
    let waits = tokio::spawn(async move { Leadership::won(client, &election("a")).await.unwrap() });
    sleep(Duration::from_secs(5)).await;
    api.remove(PATH);
    timeout(EVERY * 2, waits).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stand_by_waits_while_the_holder_lives_and_takes_over_when_it_gives_the_lease_back() {
    let api = FakeApi::default();
    let first = lead(&api, "a").await;
    let client = api.client();
    let second = tokio::spawn(async move { Leadership::won(client, &election("b")).await.unwrap() });
    sleep(LASTS * 4).await;
    assert!(!second.is_finished());
    first.give_back().await;
    timeout(EVERY * 2, second).await.unwrap().unwrap();
    assert_eq!(holder(&api).as_deref(), Some("b"));
    assert_eq!(api.get(PATH).unwrap()["metadata"]["annotations"][WATCHES_ANNOTATION], "shop");
    assert_eq!(api.get(PATH).unwrap()["spec"]["leaseTransitions"], 1);
}

#[tokio::test(start_paused = true)]
async fn who_cannot_renew_the_lease_gives_it_up_before_another_may_have_it() {
    let api = FakeApi::default();
    let leadership = lead(&api, "a").await;
    let began = Instant::now();
    api.refuse(PATH, 500);
    leadership.lost().await;
    let took = began.elapsed();
    assert!(took > RENEWED_WITHIN - EVERY && took < LASTS, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn who_sees_another_in_the_lease_has_lost_it() {
    let api = FakeApi::default();
    let leadership = lead(&api, "a").await;
    api.put(PATH, ghost());
    timeout(EVERY * 2, leadership.lost()).await.unwrap();
    leadership.give_back().await;
    assert_eq!(holder(&api).as_deref(), Some("ghost"), "what is another's is not given back");
}

#[tokio::test(start_paused = true)]
async fn who_may_not_use_the_lease_says_so_instead_of_waiting_for_ever() {
    let api = FakeApi::default();
    api.refuse(PATH, 403);
    assert!(Leadership::won(api.client(), &election("a")).await.is_err());
}
