//! The error for a URL whose store this build leaves out.

use leasehold_core::{Code, ConfigError, Scheme};

/// A store that a build may leave out.
struct Optional {
    /// The Cargo feature that adds it.
    feature: &'static str,
    is_built: bool,
    /// Its schemes, without their variants for TLS.
    schemes: &'static str,
}

const STORES: [Optional; 8] = [
    Optional { feature: "sqlite", is_built: cfg!(feature = "sqlite"), schemes: "sqlite:" },
    Optional {
        feature: "redis",
        is_built: cfg!(feature = "redis"),
        schemes: "redis: valkey: tair: redis+sentinel: redis+cluster: redlock+redis:",
    },
    Optional { feature: "etcd", is_built: cfg!(feature = "etcd"), schemes: "etcd:" },
    Optional { feature: "zookeeper", is_built: cfg!(feature = "zookeeper"), schemes: "zookeeper:" },
    Optional { feature: "postgres", is_built: cfg!(feature = "postgres"), schemes: "postgres:" },
    Optional { feature: "mysql", is_built: cfg!(feature = "mysql"), schemes: "mysql: mariadb:" },
    Optional { feature: "kubernetes", is_built: cfg!(feature = "kubernetes-base"), schemes: "kubernetes:" },
    Optional {
        feature: "mongodb",
        is_built: cfg!(feature = "mongodb-base"),
        schemes: "mongodb: mongodb+srv:",
    },
];

/// The command that installs this build again, with `{stores}` in place of the list of stores. The builds for pip,
/// Maven and npm set it. The fix depends on the installer, not on the language: a wheel also contains the command.
const REINSTALL: Option<&str> = option_env!("LEASEHOLD_BUILD_REINSTALL");

/// Returns the error for a URL with `scheme`. Its help says how to get the store.
pub(super) fn error(scheme: Scheme) -> ConfigError {
    let built = || STORES.iter().filter(|store| store.is_built);
    let present: Vec<&str> = built().map(|store| store.feature).collect();
    let supported: Vec<&str> = built().map(|store| store.schemes).chain(["memory:"]).collect();
    let fix = fix(scheme, &present, REINSTALL);
    ConfigError::new(format!("this build does not support {}: URLs", scheme.as_str()))
        .code(Code::URL)
        .help(format!("{fix}; supported: {}", supported.join(" ")))
}

/// Says how to add the store of `scheme` to a build that has the stores `present`.
fn fix(scheme: Scheme, present: &[&str], reinstall: Option<&str>) -> String {
    let Some(missing) = feature(scheme) else {
        return "use another store".to_owned();
    };
    let add = match reinstall {
        Some(command) if !command.is_empty() => {
            let mut stores = present.to_vec();
            stores.push(missing);
            format!("install Leasehold again with `{}`", command.replace("{stores}", &stores.join(",")))
        }
        _ => format!(
            "add `{missing}` to `--features` of `cargo install`, or to Leasehold's features in your Cargo.toml"
        ),
    };
    if scheme == Scheme::Sqlite {
        // The user may have written no URL at all.
        return format!("SQLite is the default store, so name another, as in LEASEHOLD_STORE=URL, or {add}");
    }
    add
}

/// Returns the Cargo feature that adds the store of `scheme`. The in-memory store needs none.
fn feature(scheme: Scheme) -> Option<&'static str> {
    match scheme {
        Scheme::Sqlite => Some("sqlite"),
        Scheme::Redis
        | Scheme::Rediss
        | Scheme::RedisUnix
        | Scheme::Valkey
        | Scheme::Valkeys
        | Scheme::Tair
        | Scheme::Tairs
        | Scheme::RedisSentinel
        | Scheme::RedissSentinel
        | Scheme::RedisCluster
        | Scheme::RedissCluster
        | Scheme::RedlockRedis
        | Scheme::RedlockRediss => Some("redis"),
        Scheme::Etcd | Scheme::Etcds => Some("etcd"),
        Scheme::Zookeeper | Scheme::Zookeepers => Some("zookeeper"),
        Scheme::Postgres => Some("postgres"),
        Scheme::Mysql | Scheme::Mariadb => Some("mysql"),
        Scheme::Kubernetes => Some("kubernetes"),
        Scheme::Mongodb | Scheme::MongodbSrv => Some("mongodb"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::{Code, Error, Scheme};

    use super::{STORES, error, feature, fix};

    #[test]
    fn every_scheme_but_memory_belongs_to_a_listed_store() {
        for &scheme in Scheme::ALL {
            let is_listed = STORES.iter().any(|store| feature(scheme) == Some(store.feature));
            assert_eq!(is_listed, scheme != Scheme::Memory, "{}", scheme.as_str());
        }
    }

    #[test]
    fn a_cargo_build_is_told_the_feature_for_the_command_and_for_a_program() {
        let expected =
            "add `mysql` to `--features` of `cargo install`, or to Leasehold's features in your Cargo.toml";
        assert_eq!(fix(Scheme::Mariadb, &["sqlite"], None), expected);
        assert_eq!(fix(Scheme::Mariadb, &["sqlite"], Some("")), expected);
    }

    #[test]
    fn another_installer_is_told_its_own_command_which_keeps_the_present_stores() {
        assert_eq!(
            fix(Scheme::Postgres, &["sqlite", "redis"], Some("pip install -C stores={stores} .")),
            "install Leasehold again with `pip install -C stores=sqlite,redis,postgres .`"
        );
    }

    #[test]
    fn a_build_without_sqlite_says_that_it_is_the_default_store() {
        let fix = fix(Scheme::Sqlite, &["redis"], None);
        assert!(fix.starts_with("SQLite is the default store"), "{fix}");
        assert!(fix.contains("LEASEHOLD_STORE=URL, or add `sqlite`"), "{fix}");
    }

    #[test]
    fn the_error_has_the_code_of_a_bad_url_and_lists_the_supported_schemes() {
        let error = Error::from(error(Scheme::Postgres));
        assert_eq!(error.code(), Code::URL);
        assert_eq!(error.to_string(), "this build does not support postgres: URLs");
        let help = error.help().unwrap();
        assert!(help.contains("`postgres`") && help.ends_with(" memory:"), "{help}");
    }
}
