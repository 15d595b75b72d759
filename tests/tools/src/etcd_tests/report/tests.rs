use super::*;

const LIST: &str = "no users yet:\n  TestUser\n";

/// What `go test -json` prints of tests with these ends.
fn events(ends: &[(&str, &str)]) -> String {
    let mut events = String::from("{\"Action\":\"start\",\"Package\":\"common\"}\n");
    for (name, end) in ends {
        events +=
            &format!("{{\"Action\":\"output\",\"Test\":\"{name}\",\"Output\":\"words of {name}\\n\"}}\n");
        events += &format!("{{\"Action\":\"{end}\",\"Test\":\"{name}\",\"Elapsed\":1.5}}\n");
    }
    events
}

fn judged(ends: &[(&str, &str)]) -> (bool, String) {
    judged_of(true, ends)
}

fn judged_of(is_whole: bool, ends: &[(&str, &str)]) -> (bool, String) {
    let mut out = Vec::new();
    let is_good = judge(LIST, is_whole, events(ends).as_bytes(), &mut out).unwrap();
    (is_good, String::from_utf8(out).unwrap())
}

#[test]
fn a_run_is_good_when_only_what_is_left_out_fails() {
    let ends = [("TestKv/a", "pass"), ("TestKv/b", "pass"), ("TestKv", "pass"), ("TestUser", "fail")];
    let (is_good, text) = judged(&ends);
    assert!(is_good, "{text}");
    assert!(text.contains("left out (1): no users yet"), "{text}");
    assert!(text.contains("2 passed, 0 wrong"), "{text}");
}

#[test]
fn everything_else_is_reported_by_name() {
    for (end, words) in [
        (("TestKv", "fail"), "TestKv fails:\n    words of TestKv"),
        (("TestKv", "skip"), "TestKv was skipped"),
        (("TestKv", "run"), "TestKv did not end"),
        (("TestUser", "pass"), "TestUser passes: take it out"),
    ] {
        let (is_good, text) = judged(&[("TestUser", "fail"), end]);
        assert!(!is_good && text.contains(words), "{text}");
        assert!(text.contains("1 wrong"), "{text}");
    }
    let (is_good, text) = judged(&[("TestKv", "pass")]);
    assert!(!is_good && text.contains("TestUser: left out, but there is no such test"), "{text}");
    assert!(judged_of(false, &[("TestKv", "pass")]).0, "only some were run");
    assert!(judged(&[]).1.contains("no test ran"));
}

#[test]
fn a_test_that_fails_by_its_subtests_is_one_problem() {
    let (_, text) = judged(&[("TestKv/a", "fail"), ("TestKv", "fail"), ("TestUser", "fail")]);
    assert!(text.contains("WRONG: TestKv/a fails") && text.contains("1 wrong"), "{text}");
}
