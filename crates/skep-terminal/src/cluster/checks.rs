//! The checks of this host for each driver.

use skep_cluster::Choice;
use skep_machine::DriverKind;
use skep_model::{Advice, Check, Verdict};

/// Whether no check has failed.
pub fn is_usable(checks: &[Check]) -> bool {
    checks.iter().all(|check| check.verdict != Verdict::Fail)
}

/// The checks and the selected driver as a JSON object. `word_fix` returns advice in the words of the program.
pub fn to_json(choice: &Choice, word_fix: fn(&Advice) -> String) -> serde_json::Value {
    let check = |check: &Check| {
        let fix = word_fix(&check.fix);
        serde_json::json!({ "what": check.what, "verdict": check.verdict, "found": check.found, "fix": fix })
    };
    let driver = |(kind, checks): &(DriverKind, Vec<Check>)| {
        let all: Vec<_> = checks.iter().map(check).collect();
        serde_json::json!({ "driver": kind, "usable": is_usable(checks), "checks": all })
    };
    let drivers: Vec<_> = choice.checks.iter().map(driver).collect();
    serde_json::json!({ "drivers": drivers, "driver": choice.driver, "reason": choice.reason })
}

/// One line per check, with its fix below. The texts are too long for columns.
pub fn render_checks(checks: &[Check], word_fix: fn(&Advice) -> String) -> String {
    let mut text = String::new();
    for check in checks {
        let verdict = match check.verdict {
            Verdict::Pass => "ok",
            Verdict::Warn => "warning",
            Verdict::Fail => "FAILED",
        };
        text.push_str(&format!("  {verdict:<9}{}: {}\n", check.what, check.found));
        if !check.fix.is_empty() {
            let fix = word_fix(&check.fix);
            text.push_str(&format!("  {:<9}fix: {fix}\n", ""));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_check_is_a_line_and_its_fix_the_next() {
        let checks = [
            Check::pass("Docker Engine", "28.2.2 (API 1.50)"),
            Check::warn("IPVS in the kernel", "none", "use another kernel"),
            Check::fail("disk space", "12 MB free at /", "free some space: 900 MB needed"),
        ];
        insta::assert_snapshot!(render_checks(&checks, |fix| fix.words().unwrap().to_owned()), @r"
        ok       Docker Engine: 28.2.2 (API 1.50)
        warning  IPVS in the kernel: none
                 fix: use another kernel
        FAILED   disk space: 12 MB free at /
                 fix: free some space: 900 MB needed
        ");
    }
}
