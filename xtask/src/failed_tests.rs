//! Reads the failed tests from the output of each test runner. A test becomes one line: its name, then its message.

/// Reads pytest's short summary. Unless `CI` is set, pytest cuts the messages there to the terminal's width.
pub(crate) fn of_pytest(output: &str) -> Vec<String> {
    let summary = after(output, " short test summary info ");
    let entries =
        summary.lines().filter_map(|line| line.strip_prefix("FAILED ").or(line.strip_prefix("ERROR ")));
    entries.map(str::to_owned).collect()
}

/// Reads Surefire's results. A message goes on until the next line that has a log level.
pub(crate) fn of_surefire(output: &str) -> Vec<String> {
    let results = before(after(output, "[INFO] Results:"), "\n[ERROR] Tests run: ");
    let entries = results.split("\n[ERROR]   ").skip(1);
    entries.map(|entry| one_line(before(before(entry, "\n[ERROR]"), "\n[INFO]"))).collect()
}

/// Reads the list at the end of Node's `spec` report, without the stack frames.
pub(crate) fn of_node(output: &str) -> Vec<String> {
    let entries = after(output, "✖ failing tests:").split("\n✖ ").skip(1);
    entries.map(|entry| one_line(before(before(entry, "\ntest at "), "    at "))).collect()
}

/// Reads the output that libtest has captured of each failed test, from its first panic on.
pub(crate) fn of_libtest(output: &str) -> Vec<String> {
    let mut tests = Vec::new();
    for failures in output.split("\nfailures:\n").skip(1) {
        for entry in before(failures, "\ntest result: ").split("\n---- ").skip(1) {
            let Some((name, printed)) = entry.split_once(" stdout ----") else { continue };
            let message = printed.split_once(" panicked at ").map_or(printed, |(_, panic)| panic);
            tests.push(format!("{name} - {}", one_line(before(message, "\nnote: run with "))));
        }
    }
    tests
}

/// Returns the text after the last `heading`, or nothing if there is none.
fn after<'a>(text: &'a str, heading: &str) -> &'a str {
    text.rsplit_once(heading).map_or("", |(_, rest)| rest)
}

/// Returns the text before the first `end`, or all of it if there is none.
fn before<'a>(text: &'a str, end: &str) -> &'a str {
    text.split_once(end).map_or(text, |(start, _)| start)
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_failures_and_errors_of_pytest() {
        let output = "\
ERROR    leasehold:a.py:1 a captured log line
=========================== short test summary info ============================
FAILED a.py::test_adds[two] - assert 1 == 2
 +  where 1 = one()
ERROR a.py::test_opens
1 failed, 1 error in 0.10s
";
        assert_eq!(of_pytest(output), ["a.py::test_adds[two] - assert 1 == 2", "a.py::test_opens"]);
    }

    #[test]
    fn reads_the_failures_and_errors_of_surefire() {
        let output = "\
[INFO] Results:
[INFO]
[ERROR] Failures:
[ERROR]   SumTest.adds:12
expected: 2
 but was: 1
[ERROR] Errors:
[ERROR]   FileTest.opens:7 » IO no such file
[INFO]
[ERROR] Tests run: 3, Failures: 1, Errors: 1, Skipped: 0
[ERROR]   mvn <args> -rf :starter
";
        let expected = ["SumTest.adds:12 expected: 2 but was: 1", "FileTest.opens:7 » IO no such file"];
        assert_eq!(of_surefire(output), expected);
    }

    #[test]
    fn reads_each_failure_of_node_once() {
        let output = "\
✖ waits (9ms)
✖ failing tests:

test at a.test.mjs:2:1
✖ waits (9ms)
  'test timed out after 5ms'

test at a.test.mjs:3:1
✖ opens (4ms)
  Error: no such file
      at open (a.test.mjs:3:9)
";
        let expected = ["waits (9ms) 'test timed out after 5ms'", "opens (4ms) Error: no such file"];
        assert_eq!(of_node(output), expected);
    }

    #[test]
    fn reads_the_failures_of_libtest_and_not_its_successes() {
        let output = "\
successes:

---- sum::is_zero stdout ----
fine

failures:

---- sum::adds stdout ----
starting
thread 'sum::adds' panicked at src/sum.rs:3:5:
too small
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace

---- file::opens stdout ----
Error: NotFound

failures:
    sum::adds
    file::opens

test result: FAILED. 1 passed; 2 failed
";
        let expected = ["sum::adds - src/sum.rs:3:5: too small", "file::opens - Error: NotFound"];
        assert_eq!(of_libtest(output), expected);
        assert_eq!(of_libtest(&output.repeat(2)), expected.repeat(2));
    }
}
