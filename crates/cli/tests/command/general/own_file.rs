//! A standby or a scheduler on a host that has no store configured.

use crate::fixture::{Finish as _, Fixture};

#[test]
fn it_warns_each_time_unless_a_scope_or_a_store_is_set() {
    let env = Fixture::selected();
    env.write("crontab", "0 2 * * * leasehold run a -- true\n0 3 * * * leasehold run b -- true\n");
    let warnings = |line: &str| {
        let output = env.shell(line).env_remove("LEASEHOLD_STORE").finish();
        assert_eq!(output.exit_code(), 0, "{output:?}");
        output.stderr.matches("no store is configured").count()
    };
    for command in ["$LH run a --once daily --standby 1m -- true", "$LH cron --check crontab"] {
        assert_eq!([warnings(command), warnings(command)], [1, 1], "{command}");
        assert_eq!(warnings(&format!("LEASEHOLD_SCOPE=host {command}")), 0, "{command}");
        assert_eq!(warnings(&format!("LEASEHOLD_STORE=sqlite:own.db {command}")), 0, "{command}");
    }
    assert_eq!(warnings("$LH run a --once daily -- true"), 0);
}
