//! The cases of PostgreSQL, MariaDB and MySQL.

use leasehold_harness::servers::database::Database::{MariaDb, MySql, Postgres};
use leasehold_harness::servers::production::sql::{Sql, TwoRoutes};

use super::{cases, or_skip};

store!(postgres: Sql::start(Postgres);
    Sql::start(Postgres) => connection_limit;
    TwoRoutes::start(Postgres) => member_hung, member_refusing, member_without_quorum;
);
store!(mariadb: Sql::start(MariaDb);
    Sql::start(MariaDb) => connection_limit;
    TwoRoutes::start(MariaDb) => member_hung, member_refusing, member_without_quorum;
);
store!(mysql: Sql::start(MySql);
    Sql::start(MySql) => connection_limit;
    TwoRoutes::start(MySql) => member_hung, member_refusing, member_without_quorum;
);
