//! The released Cargo features still exist, and the released defaults are still defaults.

const STORES: [&str; 6] = ["etcd", "mysql", "postgres", "redis", "sqlite", "zookeeper"];

fn check(manifest: &str, defaults: &[&str], others: &[&str]) {
    let manifest: toml::Table = toml::from_str(manifest).unwrap();
    let features = manifest["features"].as_table().unwrap();
    for name in defaults.iter().chain(others) {
        assert!(features.contains_key(*name), "the feature {name} is gone");
    }
    for name in defaults {
        let enabled = features["default"].as_array().unwrap();
        assert!(enabled.contains(&(*name).into()), "{name} is no longer a default feature");
    }
}

#[test]
fn released_features_still_exist() {
    check(
        include_str!("../../../crates/leasehold/Cargo.toml"),
        &["sqlite"],
        &[&STORES[..], &["metrics"]].concat(),
    );
    check(
        include_str!("../../../crates/cli/Cargo.toml"),
        &[&STORES[..], &["serve", "top"]].concat(),
        &["otel"],
    );
    check(include_str!("../../../crates/fence/Cargo.toml"), &[], &["http"]);
}

#[test]
fn features_of_0_1_2_still_exist() {
    let stores = ["kubernetes", "mongodb"];
    check(
        include_str!("../../../crates/leasehold/Cargo.toml"),
        &[],
        &[stores, ["kubernetes-base", "mongodb-base"]].concat(),
    );
    check(include_str!("../../../crates/cli/Cargo.toml"), &stores, &[]);
}

#[test]
fn features_of_0_1_3_still_exist() {
    check(include_str!("../../../crates/core/Cargo.toml"), &[], &["tls"]);
    check(include_str!("../../../crates/stores/kubernetes/Cargo.toml"), &[], &["default"]);
    check(include_str!("../../../crates/stores/mongodb/Cargo.toml"), &[], &["default"]);
}
