//! Tables fit a terminal of 80 columns, and stay whole in a pipe.

use crate::fixture::Fixture;
use crate::tools::has;

#[test]
fn tables_fit_80_columns() {
    if !has("script") {
        return;
    }
    let env = Fixture::sqlite();
    let name = "shop:send-reminders.sh-3f9a1c0b7d";
    env.write("crontab", &format!("CRON_TZ=America/New_York\n# leasehold: {name}\n*/5 9-17 * * 1-5 true\n"));
    env.run(&["run", name, "--once", "daily", "--overdue", "26h", "--", "false"]);
    env.run(&["acquire", name, "--ttl", "1h", "--note", "by hand"]);
    for (command, last_column) in [("cron --check crontab", "IN WORDS"), ("list", "NOTE"), ("jobs", "NOTE")] {
        let shown = env.spawn_in_terminal(&format!("stty cols 80; $LH {command} 2>/dev/null")).wait().stdout;
        assert!(shown.contains(name) && shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
        let piped =
            env.spawn_in_terminal(&format!("stty cols 80; $LH {command} 2>/dev/null | cat")).wait().stdout;
        assert!(piped.contains(last_column) && piped.lines().count() == 2, "{piped}");
    }
}
