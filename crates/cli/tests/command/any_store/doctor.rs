//! `doctor` tries every feature, and leaves no lock or marker.

use serde_json::Value;

use crate::fixture::{Finish as _, Fixture};

#[test]
#[cfg_attr(xtask, core, with(redlock))]
fn every_feature_is_tried_and_cleaned_up() {
    let env = Fixture::any_store();
    let json = |args: &[&str]| env.leasehold(args).arg("--json").finish().stdout;
    let report: Value = serde_json::from_str(&json(&["doctor"])).unwrap();
    for name in ["trial", "renewal", "waiting", "shared", "markers", "records"] {
        let check = report["checks"].as_array().unwrap().iter().find(|check| check["name"] == name);
        assert_eq!(check.map(|check| &check["verdict"]), Some(&"ok".into()), "{name}: {report:#}");
    }
    let listed = json(&["list", "--all"]);
    assert!(!listed.contains("leasehold-doctor"), "{listed}");
}
