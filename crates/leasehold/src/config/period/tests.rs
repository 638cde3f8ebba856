//! Tests of period parsing and slots.

use leasehold_core::Clock;

use super::*;

fn at(time: &str) -> u64 {
    let time: Timestamp = time.parse().unwrap();
    u64::try_from(time.as_microsecond()).unwrap()
}

fn slot(period: &str, time: &str, zone_name: &str) -> String {
    period.parse::<Period>().unwrap().slot(at(time), &zone_name.parse().unwrap())
}

#[test]
fn hosts_with_skewed_clocks_agree_on_the_slot() {
    let utc = Zone::default();
    for (period, fires, expected) in [
        ("daily", "2026-01-03T02:00:00Z", "2026-01-03"),
        ("hourly", "2026-01-03T02:00:00Z", "2026-01-03T02"),
        ("1m", "2026-01-03T02:07:00Z", "2026-01-03T02:07:00Z"),
    ] {
        let period: Period = period.parse().unwrap();
        for offset in [-25_i64, -8, -3, 0, 3, 8, 25] {
            let clock = Clock::frozen();
            clock.step_wall(offset * 1_000_000);
            // Cron fires by this host's clock, so earlier or later than on other hosts.
            let wait = at(fires) - clock.wall_micros();
            clock.advance(Duration::from_micros(wait));
            assert_eq!(period.slot(clock.wall_micros(), &utc), expected, "{offset}");
            // Add the delay of cron and of process startup.
            clock.advance(Duration::from_millis(1900));
            assert_eq!(period.slot(clock.wall_micros(), &utc), expected, "{offset}");
        }
    }
}

#[test]
fn slots_start_at_calendar_boundaries() {
    assert_eq!(slot("daily", "2025-06-03T23:59:59.999Z", "UTC"), "2025-06-03");
    assert_eq!(slot("weekly", "2024-12-30T00:00:00Z", "UTC"), "2025-W01");
    assert_eq!(slot("weekly", "2024-12-29T23:59:59Z", "UTC"), "2024-W52");
    assert_eq!(slot("monthly", "2025-06-30T23:00:00Z", "UTC"), "2025-06");
    assert_eq!(slot("15m", "2025-06-03T02:29:59Z", "UTC"), "2025-06-03T02:15:00Z");
    assert_eq!(slot("order-10017", "2025-06-03T02:29:59Z", "UTC"), "order-10017");
    assert_eq!(slot("2025-W23", "2025-06-03T02:29:59Z", "UTC"), "2025-W23");
}

#[test]
fn slots_follow_the_zone_and_a_repeated_hour_is_two_slots() {
    assert_eq!(slot("daily", "2025-06-03T22:30:00Z", "Europe/Berlin"), "2025-06-04");
    assert_eq!(slot("monthly", "2025-06-30T22:30:00Z", "Europe/Berlin"), "2025-07");
    let summer = slot("hourly", "2025-10-26T00:30:00Z", "Europe/Berlin");
    let winter = slot("hourly", "2025-10-26T01:30:00Z", "Europe/Berlin");
    assert_eq!((summer.as_str(), winter.as_str()), ("2025-10-26T00", "2025-10-26T01"));
    assert!("Mars/Olympus".parse::<Zone>().is_err());
}

#[test]
fn a_number_with_a_unit_word_is_the_same_period_as_its_short_spelling() {
    use crate::markers::OnceSpec;

    for (long, short) in
        [("5min", "5m"), ("30 Seconds", "30s"), ("2 hours", "2h"), ("1day", "1d"), ("1w", "7d")]
    {
        assert_eq!(long.parse::<Period>().unwrap(), short.parse().unwrap(), "{long}");
        assert_eq!(long.parse::<OnceSpec>().unwrap(), short.parse().unwrap(), "{long}");
    }
    // Released versions accept these as keys.
    for key in ["24H", "1h 30m", "1h30min", "1.5 hours", "2wks", " 5min", "5min "] {
        assert_eq!(key.parse::<Period>().unwrap(), Period::Text(key.to_owned()));
        assert!(OnceSpec::parse_stored(key).unwrap().is_constant(), "{key:?}");
    }
}

#[test]
fn a_key_that_looks_like_a_period_is_refused_with_the_right_spelling() {
    use crate::markers::OnceSpec;

    for (text, advice) in [
        ("24H", "did you mean 24h?"),
        ("3600S", "did you mean 3600s?"),
        ("1h 30m", "did you mean 1h30m?"),
        ("1.5 hours", "did you mean 1h30m?"),
        ("5min ", "did you mean 5m?"),
        ("Daily ", "did you mean daily?"),
        ("@DAILY", "did you mean @daily?"),
        ("every 5m", "did you mean 5m?"),
        ("@every 1h", "did you mean 1h?"),
        ("86400", "a duration such as 24h"),
        ("weekdays", "a cron expression"),
        ("61 * * * *", "0 to 59"),
    ] {
        let help = text.parse::<OnceSpec>().unwrap_err().help.unwrap();
        assert!(help.contains(advice) && help.ends_with("use --once-key"), "{text:?}: {help}");
        assert!(OnceSpec::key(text).unwrap().is_constant(), "{text:?}");
    }
    for key in ["order-17", "10017", "2031-Q1", "2025-06-03", "4f3a9d"] {
        assert!(key.parse::<OnceSpec>().unwrap().is_constant(), "{key:?}");
    }
}

#[test]
fn misspelled_periods_are_rejected() {
    for typo in ["Daily", "dayly", "yearly", "1 month", "0min", "day", "", " ", "0", "10ms", "a\nb"] {
        assert!(typo.parse::<Period>().is_err(), "{typo:?}");
    }
    for text in ["2025", "order-10017", "2025-06-03", "batch 7"] {
        assert_eq!(text.parse::<Period>().unwrap(), Period::Text(text.to_owned()));
    }
    for (text, days) in [("daily", 2), ("weekly", 14), ("order-10017", 3653), ("12h", 1)] {
        assert_eq!(text.parse::<Period>().unwrap().keep(), Duration::from_secs(days * DAY), "{text}");
        assert_eq!(text.parse::<Period>().unwrap().to_string(), text);
    }
}

#[test]
fn crontab_nicknames_and_padded_periods_equal_the_plain_ones() {
    for (spelling, plain) in [
        ("@hourly", "hourly"),
        ("@daily", "daily"),
        ("@midnight", "daily"),
        ("@weekly", "weekly"),
        ("@monthly", "monthly"),
        ("@yearly", "0 0 1 1 *"),
        ("daily ", "daily"),
        (" 15m", "15m"),
        (" */15  * * * *", "*/15 * * * *"),
    ] {
        assert_eq!(spelling.parse::<Period>().unwrap().to_string(), plain);
        assert_eq!(spelling.parse::<Period>().unwrap(), plain.parse().unwrap());
    }
    assert!("daily\r".parse::<Period>().is_err());
}

#[test]
fn a_cron_slot_is_the_latest_firing() {
    // 2027-01-03 is a Sunday.
    for (expression, now, zone, firing) in [
        ("*/15 * * * *", "2027-01-05T10:15:00Z", "UTC", "2027-01-05T10:15:00Z"),
        ("*/15 * * * *", "2027-01-05T10:15:00.4Z", "UTC", "2027-01-05T10:15:00Z"),
        ("*/15 * * * *", "2027-01-05T10:14:59.9Z", "UTC", "2027-01-05T10:00:00Z"),
        ("0 2 * * *", "2027-01-05T06:59:00Z", "America/New_York", "2027-01-04T07:00:00Z"),
        ("0 0 * * 0", "2027-01-05T00:00:00Z", "UTC", "2027-01-03T00:00:00Z"),
        ("0 0 * * 7", "2027-01-05T00:00:00Z", "UTC", "2027-01-03T00:00:00Z"),
        ("0 0 * jan mon-fri", "2027-01-03T12:00:00Z", "UTC", "2027-01-01T00:00:00Z"),
        // Either restricted day field is enough, unless one starts with `*`.
        ("0 0 2 * 1", "2027-01-03T12:00:00Z", "UTC", "2027-01-02T00:00:00Z"),
        ("0 0 2 * 1", "2027-01-05T12:00:00Z", "UTC", "2027-01-04T00:00:00Z"),
        ("0 0 */2 * 1", "2027-01-19T12:00:00Z", "UTC", "2027-01-11T00:00:00Z"),
        ("0 0 29 2 *", "2027-01-05T00:00:00Z", "UTC", "2024-02-29T00:00:00Z"),
        // A fixed time fires right after a skipped hour, and once in a repeated one. A wildcard fires twice.
        ("30 2 * * *", "2027-03-28T01:00:01Z", "Europe/Berlin", "2027-03-28T01:00:00Z"),
        ("30 2,14 * * *", "2027-10-31T01:30:01Z", "Europe/Berlin", "2027-10-31T00:30:00Z"),
        ("30 * * * *", "2027-10-31T00:30:01Z", "Europe/Berlin", "2027-10-31T00:30:00Z"),
        ("30 * * * *", "2027-10-31T01:30:01Z", "Europe/Berlin", "2027-10-31T01:30:00Z"),
    ] {
        assert_eq!(slot(expression, now, zone), firing, "{expression} at {now}");
    }
}

#[test]
fn durations_follow_the_clock_of_their_zone() {
    let new_york = "America/New_York";
    for (length, now, zone, start) in [
        ("12h", "2027-01-05T09:00:00-05:00", new_york, "2027-01-05T00:00:00-05:00"),
        ("12h", "2027-01-05T17:00:00-05:00", new_york, "2027-01-05T12:00:00-05:00"),
        // Days of 23 and 25 hours are one slot each.
        ("1d", "2027-03-14T23:30:00-04:00", new_york, "2027-03-14T00:00:00-05:00"),
        ("1d", "2027-11-07T23:30:00-05:00", new_york, "2027-11-07T00:00:00-04:00"),
        ("1d", "2025-11-02T12:00:00-05:00", "America/Havana", "2025-11-02T00:00:00-04:00"),
        ("2h", "2027-03-14T03:30:00-04:00", new_york, "2027-03-14T03:00:00-04:00"),
        ("1h", "2027-11-07T01:30:00-04:00", new_york, "2027-11-07T01:00:00-04:00"),
        ("1h", "2027-11-07T01:00:00-05:00", new_york, "2027-11-07T01:00:00-05:00"),
        ("15m", "2027-11-07T01:20:00-05:00", new_york, "2027-11-07T01:15:00-05:00"),
        ("36600d", "2027-01-05T09:00:00-05:00", new_york, "1970-01-01T00:00:00-05:00"),
    ] {
        assert_eq!(
            slot(length, now, zone),
            start.parse::<Timestamp>().unwrap().to_string(),
            "{length} at {now}"
        );
    }
}

#[test]
fn the_same_hour_is_one_slot_in_every_zone() {
    let now = "2027-01-05T10:45:00Z";
    for zone in ["UTC", "Etc/UTC", "Europe/Berlin", "America/New_York"] {
        assert_eq!(slot("hourly", now, zone), "2027-01-05T10", "{zone}");
    }
    for zone in ["Asia/Kolkata", "Australia/Darwin"] {
        assert_eq!(slot("hourly", now, zone), "2027-01-05T10:30Z", "{zone}");
    }
}

#[test]
fn reboot_is_refused_with_what_to_do_instead() {
    let error = lookalike::refuse_schedule("@reboot").unwrap_err();
    assert!(error.help.unwrap().starts_with("only a line of leasehold cron can have it"));
}

#[test]
fn keys_that_look_like_schedules_are_detected() {
    let schedules = "24H|1h 30m|weekdays|Mon-Fri|every 5m|twice a day|Daily |1y|02:00|@reboot|@DAILY|*/5|0 2 * *|\
        0 0 2 * * 1|61 * * * *|0 0 30 2 *|@every 1h|86400|3600000";
    let keys =
        "order-17|10017|done|k|a|m|batch 7|2025-06-03|2025-W23|week-23|daily-report|v1.2.3|4f3a9d|1234567h9";
    for (texts, expected) in [(schedules, true), (keys, false)] {
        for text in texts.split('|') {
            assert_eq!(text.parse::<Period>().unwrap(), Period::Text(text.to_owned()));
            assert_eq!(lookalike::looks_like_schedule(text), expected, "{text}");
        }
    }
}
