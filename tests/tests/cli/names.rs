//! Invalid names.

use skep_tests::Lab;

#[test]
fn each_bad_name_gets_an_answer_of_its_own() {
    let long = "a".repeat(64);
    let cases = [
        ("", "must not be empty"),
        (&*long, "has 64 characters; at most 63"),
        ("my.cluster", "try `my-cluster`"),
        ("MyCluster", "try `mycluster`"),
        ("../../etc", "contains '.'"),
        ("a/b", "try `a-b`"),
        ("-rf", "starts with a hyphen"),
        ("bienenkörbe", "contains 'ö'"),
        ("日本", "contains '日'"),
        ("ends-", "must begin and end with a letter or a digit"),
        ("two words", "try `two-words`"),
    ];
    for (name, answer) in cases {
        let lab = Lab::without_machines();
        let option = format!("--name={name}");
        lab.bare(["up", &option]).exits(2).says(answer).prints_nothing();
        // An empty variable counts as unset.
        if !name.is_empty() {
            lab.bare(["up"]).env("SKEP_CLUSTER", name).exits(2).says(answer).prints_nothing();
        }
        lab.is_untouched();
    }
}

#[test]
fn the_longest_name_is_one() {
    let lab = Lab::without_machines();
    let option = format!("--name={}", "a".repeat(63));
    // The next error is the missing engine.
    lab.bare(["up", &option]).exits(3).says("no Docker Engine at");
}

#[test]
fn a_name_that_is_an_option_is_not_taken_for_one() {
    let lab = Lab::without_machines();
    lab.bare(["up", "--name", "--workers"]).exits(2).prints_nothing();
    lab.is_untouched();
}
