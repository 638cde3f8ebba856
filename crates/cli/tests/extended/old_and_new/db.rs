//! The release shares the keys of calls with `db`.

#[path = "../../../../../testing/compat/released/shop.rs"]
mod shop;

use leasehold::Leasehold;

use self::shop::Shop;
use super::export::with_client;
use crate::sandbox::Sandbox;
use crate::version::released_program;

/// The release finds a row that is kept for ever, and restores its marker for as long as that lasts.
pub(super) fn forever(sandbox: &Sandbox) {
    let file = sandbox.path("shop.db");
    let pay_with_release = || {
        let mut command = sandbox.command(released_program("pay"));
        sandbox.start(command.arg(&sandbox.name).arg(&file).arg("second")).exits(0).stdout
    };
    with_client(sandbox, async |_| {
        // This leaves no marker in the store, as if that had expired.
        let call = Leasehold::memory().idempotent(&sandbox.name);
        let shop = &mut Shop::open(&file).unwrap();
        let run = call.run_in(shop, async |_, _| Ok::<_, rusqlite::Error>("first".to_owned()));
        Box::pin(run).await.map(Result::unwrap)
    });
    assert_eq!(pay_with_release(), "first");
    let marked = with_client(sandbox, async |client| {
        client.idempotent(&sandbox.name).run(async |_| Err::<String, _>("the marker is missing")).await
    });
    assert_eq!(marked.unwrap(), "first");
    sandbox.spawn("forget NAME").exits(0);
    assert_eq!(pay_with_release(), "second");
}
