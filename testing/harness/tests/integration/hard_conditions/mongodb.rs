//! The cases of MongoDB. It does not limit its connections by default.

use leasehold_harness::servers::production::mongodb::MongoDb;

use super::{cases, or_skip};

store!(replica_set: MongoDb::start(1);
    MongoDb::start(3) => member_hung, member_refusing, leader_hung, leader_refusing;
);
