//! The cases of PostgreSQL, MariaDB and MySQL.

use leasehold_harness::servers::database::Database::{MariaDb, MySql, Postgres};
use leasehold_harness::servers::production::sql::{Replicated, Sql, TwoRoutes, User};

use super::or_skip;

/// The shared cases, and a stricter switchover.
mod cases {
    use super::Replicated;
    pub(super) use crate::hard_conditions::cases::*;

    pub(super) async fn switchover(deployment: &mut Replicated) {
        crate::hard_conditions::cases::switchover(deployment).await;
        assert!(deployment.is_consistent().unwrap(), "a client has written to the former primary");
    }

    pub(super) use self::switchover as switchover_as_administrator;
}

store!(postgres: Sql::start(Postgres);
    Sql::start(Postgres) => connection_limit, full_store, refused_login_behind_dead_address;
    Sql::start(Postgres) => slow_login, slow_reconnect, slow_server;
    Replicated::start(Postgres, User::Ordinary) => switchover;
    Replicated::start(Postgres, User::Administrator) => switchover_as_administrator;
    TwoRoutes::start(Postgres) => member_hung, member_refusing, member_without_quorum;
);
store!(mariadb: Sql::start(MariaDb);
    Sql::start(MariaDb) => connection_limit, full_store, refused_login_behind_dead_address;
    Sql::start(MariaDb) => slow_login, slow_reconnect, slow_server;
    Replicated::start(MariaDb, User::Ordinary) => switchover;
    Replicated::start(MariaDb, User::Administrator) => switchover_as_administrator;
    TwoRoutes::start(MariaDb) => member_hung, member_refusing, member_without_quorum;
);
store!(mysql: Sql::start(MySql);
    Sql::start(MySql) => connection_limit, full_store, refused_login_behind_dead_address;
    Sql::start(MySql) => slow_login, slow_reconnect, slow_server;
    Replicated::start(MySql, User::Ordinary) => switchover;
    Replicated::start(MySql, User::Administrator) => switchover_as_administrator;
    TwoRoutes::start(MySql) => member_hung, member_refusing, member_without_quorum;
);
