//! The cases of MongoDB. It does not limit its connections by default.

use leasehold_harness::servers::production::mongodb::{MongoDb, Sharded};

use super::{cases, or_skip};

// The members of a larger set announce their own addresses, which no proxy slows down.
store!(replica_set: MongoDb::start(1);
    MongoDb::start(1) => slow_server, slow_reconnect, slow_login, full_store;
    MongoDb::start(3) => member_hung, member_refusing, leader_hung, leader_refusing;
    MongoDb::start(3) => switchover, refused_login_behind_dead_address;
);
// A router does not say why writes are blocked, so a full cluster counts as unavailable.
store!(sharded: Sharded::start();
    Sharded::start() => member_hung, member_refusing;
    Sharded::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address;
);

mod administrator {
    use super::*;

    store!(@tests MongoDb::for_administrator(3) => switchover);
}
