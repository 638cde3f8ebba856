//! `doctor` tries every feature, and leaves no lock or marker.

use serde_json::Value;

use crate::test_env::{TestEnv, stdout};

#[test]
fn every_feature_is_tried_and_cleaned_up() {
    let env = TestEnv::new();
    let json = |args: &[&str]| stdout(&env.leasehold(args).arg("--json").output().unwrap());
    let report: Value = serde_json::from_str(&json(&["doctor"])).unwrap();
    for name in ["trial", "renewal", "waiting", "shared", "markers", "records"] {
        let check = report["checks"].as_array().unwrap().iter().find(|check| check["name"] == name);
        assert_eq!(check.map(|check| &check["verdict"]), Some(&"ok".into()), "{name}: {report:#}");
    }
    let listed = json(&["list", "--all"]);
    assert!(!listed.contains("leasehold-doctor"), "{listed}");
}
