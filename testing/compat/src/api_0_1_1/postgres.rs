//! `leasehold_postgres`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::panic::{RefUnwindSafe, UnwindSafe};

use leasehold_postgres::Postgres;

implements!(Postgres: UnwindSafe + RefUnwindSafe);
