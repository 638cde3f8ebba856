//! The Java binding against Redisson, both through `java.util.concurrent.locks.Lock`.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use crate::figures::{Figures, Load};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{JAVA, JAVA_REDISSON_LAYOUT, REDISSON_THREADS};

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let mut runner = Runner::at(&server, 1);
    for (load, threads) in [(Load::One, 1), (Load::Many, 64)] {
        let (subjects, request) =
            ([JAVA, JAVA_REDISSON_LAYOUT, REDISSON_THREADS], RoundRequest::new_names(threads));
        figures.add(load, runner.measure(&subjects, &request, Budget { slices: 4, ..budget }));
    }
    Ok(())
}
