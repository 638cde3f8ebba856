//! Manual operations on leases: acquire, pause, break and forget.

use crate::run::held;
use crate::test_env::Place;
use crate::tools::has;
use crate::transcript::{Page, WAITS, program};

#[test]
fn a_script_that_takes_renews_and_gives_back() {
    let place = Place::sqlite();
    let mut page = Page::new(&place);
    let script = "vars=$(leasehold acquire import --ttl 5m --wait 30s --print sh) || exit
eval \"$vars\"
trap 'leasehold release' EXIT
echo \"step one under $LEASE_NAME, token $LEASE_TOKEN\"; leasehold renew || exit 79
leasehold try import
echo step two";
    program(&place, "import.sh", script);
    page.run("cat import.sh").run("./import.sh").run("leasehold acquire import --ttl 5m --print sh");
    page.run("leasehold acquire import --no-wait");
    page.is("script");
}

#[test]
fn pauses_breaks_and_marks() {
    if !has("script") {
        return;
    }
    let place = Place::sqlite();
    let mut page = Page::new(&place);
    program(&place, "report.sh", WAITS);
    drop(Page::start(&place, "leasehold run report:weekly -- true").output());
    let holder = held(&place, "leasehold run report:daily --ttl 2m -- ./report.sh", "report:daily");
    page.run("leasehold pause 'report:*' --for 2h --note 'ledger migration'");
    page.type_in("leasehold run report:weekly -- ./report.sh");
    page.run("leasehold resume 'report:*'");
    page.is("pause");

    let mut page = Page::new(&place);
    page.run("leasehold break report:daily --token 4100 --yes");
    page.answer("leasehold break report:daily --note 'hung on NFS'", " to confirm: ", "report:daily\n");
    drop(holder);
    page.is("break");

    let mut page = Page::new(&place);
    drop(Page::start(&place, "leasehold run report:daily --once daily -- true").output());
    page.type_in("leasehold run report:daily --once daily -- ./report.sh");
    page.run("leasehold forget report:daily --once daily").run("leasehold forget report:daily --once daily");
    page.is("forget");
}
