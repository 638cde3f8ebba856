"""Drives the embedded dashboard with the Chromium on PATH."""

import contextlib
import json
import re
import socket
from datetime import datetime, timedelta

import pytest
from crontabs import RARELY, rare_line, start_scheduler, stop_scheduler
from dashboard import (
    LONG,
    MARKUP,
    SECRET,
    TIMEOUT,
    acquire,
    button,
    edit_answers,
    expect,
    explain,
    path_of,
    release,
    row,
    rows,
)
from fleet import Fleet
from proxies import LOGIN, nginx_recipe
from support import until

pytestmark = pytest.mark.full


def test_the_table_follows_the_store(page, serve):
    server = serve()
    page.goto(server.url)
    expect(page.get_by_role("heading", name="No locks yet")).to_be_visible()
    expect(page.get_by_text("leasehold run demo -- sleep 60")).to_be_visible()

    lease = acquire(server, "deploy:prod", holder="ci-7", note="release 4.18")
    expect(row(page, "deploy:prod")).to_contain_text(re.compile("held.*ci-7.*release 4.18"))
    expect(page.get_by_text("Nothing needs attention.")).to_be_visible()

    waiter = server.send("POST", path_of("deploy:prod"), {"ttl": LONG, "wait": LONG, "holder": "ci-9", "fair": True})
    expect(row(page, "deploy:prod").locator(".w-count")).to_have_text("1")
    release(server, lease)
    expect(row(page, "deploy:prod")).to_contain_text("ci-9")
    release(server, waiter.response().json)
    expect(row(page, "deploy:prod")).to_have_count(0)


def test_a_lock_has_a_page_with_its_holder_queue_and_runs(page, serve, cli):
    assert [cli("run", "report:daily", "-c", f"exit {code}").returncode for code in [0, 3]] == [0, 3]
    server = serve()
    lease = acquire(server, "report:daily", holder="web-2")
    server.send("POST", path_of("report:daily"), {"wait": LONG, "holder": "web-5", "fair": True})
    page.goto(server.url)
    row(page, "report:daily").get_by_role("link", name="report:daily").click()
    expect(page).to_have_url(f"{server.url}/#/locks/report%3Adaily")

    page.reload()
    expect(page.get_by_role("heading", level=1)).to_have_text("report:dailyheld")
    expect(page.locator(".facts")).to_contain_text(re.compile(f"web-2.*Fencing token{lease['token']}"))
    expect(rows(page, "Queue")).to_contain_text(["web-5"])
    expect(rows(page, "Runs").locator(".badge")).to_have_text(["running", "exit 3", "ok"])
    expect(button(page, "Break…")).to_have_count(0)
    expect(button(page, "Pause…")).to_have_count(0)


def test_failed_and_overdue_jobs_need_attention(page, serve, cli):
    assert cli("run", "backup", "--once", "daily", "-c", "exit 3").returncode == 3
    assert cli("run", "report", "--overdue", "1s", "--", "true").returncode == 0
    assert cli("run", "sweep", "--overdue", "1d", "--", "true").returncode == 0
    page.goto(serve().url)
    findings = page.get_by_role("list", name="Needs attention").get_by_role("listitem")
    expect(findings).to_contain_text([re.compile("overdue.*report"), re.compile("failed.*backup.*exit 3")])
    expect(findings).to_have_count(2)
    page.get_by_role("link", name="Jobs").click()
    expect(rows(page, "Jobs")).to_contain_text(["reportoverdue", "backupfailed", "sweepok"])


def test_the_jobs_page_shows_the_list_of_jobs(page, serve, cli, tmp_path):
    config = tmp_path / "config.toml"
    config.write_text('[[lock]]\nmatch = "never-ran"\noverdue = "1s"\n')
    for name, code, *flags in [
        ("failing", 3, "--once", "365d"),
        ("late", 0, "--once", "1s"),
        ("healthy", 0, "--once", "365d", "--overdue", "400d"),
        ("paused", 1, "--overdue", "1s"),
        ("retired", 1, "--overdue", "1s"),
    ]:
        assert cli("run", name, *flags, "-c", f"exit {code}").returncode == code
    assert cli("pause", "paused", "--for", LONG).returncode == cli("jobs", "retire", "retired").returncode == 0
    page.goto(f"{serve('--config', config).url}/#/jobs")
    expect(rows(page, "Jobs").locator(".badge")).to_have_text(["overdue", "failed", "late", "ok", "paused"])
    expect(row(page, "failing", "Jobs")).to_contain_text(re.compile("never.*exit 3"))
    expect(row(page, "healthy", "Jobs")).to_contain_text(re.compile(r"ago.*in \d.*in 399d"))
    strip = row(page, "failing", "Jobs").get_by_role("img", name="0 days with a success, 1 day with a failure")
    expect(strip.locator("span")).to_have_count(30)
    expect(strip.locator(".bad")).to_have_attribute("title", re.compile(r"^\d{4}-\d\d-\d\d UTC: failed$"))

    page.get_by_role("navigation").get_by_role("link", name="Locks").click()
    findings = page.get_by_role("list", name="Needs attention")
    expect(findings.locator(".name")).to_have_text(["never-ran", "failing", "late"])


def test_the_page_of_a_job_has_its_state_and_its_schedule(page, processes, tmp_path):
    (tmp_path / "crontab").write_text("CRON_TZ=Asia/Tokyo\n0 2 29 2 * leasehold run report --once daily -- true\n")
    processes.start("cron", "--name", "app", tmp_path / "crontab")
    assert processes.run("run", "backup", "--once", "365d", "--", "false").returncode == 1
    server = processes.serve("--allow", "trigger,pause")
    page.goto(f"{server.url}/#/locks/report")
    expect(page.locator(".facts")).to_contain_text(re.compile(r"0 2 29 2 \* in Asia/Tokyo.*daily.*Next firingin \d"))
    expect(button(page, "Run now…")).to_be_visible()

    page.goto(f"{server.url}/#/locks/backup")
    expect(page.get_by_role("heading", level=1)).to_have_text("backupfailed")
    expect(page.locator(".facts")).to_contain_text("Next duethis period")
    expect(button(page, "Run now…")).to_have_count(0)


@pytest.mark.parametrize("width", [360, 920, 1280])
def test_the_list_of_jobs_has_the_schedule_and_keeps_the_line_number(page, processes, tmp_path, width):
    crontab = tmp_path / ("a-long-release-folder/" * 8) / ("nightly-" * 10)
    start_scheduler(processes, crontab, "\n" * 100 + rare_line("backup"), "--name", "app")
    page.set_viewport_size({"width": width, "height": 700})
    page.goto(f"{processes.serve().url}/#/jobs")
    job = row(page, "backup", "Jobs")
    expect(job.get_by_title(f"{crontab} line 103")).to_be_visible()
    expect(job.get_by_text("line 103")).to_be_in_viewport(ratio=0.99)
    expect(job.get_by_text(RARELY)).to_be_in_viewport(ratio=0.99)
    if width >= 920:
        # The scrolling of a long table depends on this height.
        assert job.bounding_box()["height"] == 40


def test_the_page_of_a_job_begins_with_its_runs_and_their_firings(page, processes):
    fleet = Fleet(processes)
    page.goto(f"{processes.serve().url}/#/locks/report")
    expect(rows(page, "Runs")).to_have_count(1)
    expect(page.get_by_role("heading", level=2)).to_contain_text(["Runs", "Schedule", "Holder", "Queue"])
    expect(page.get_by_role("columnheader").nth(1)).to_have_text("For the firing at")
    firing = rows(page, "Runs").locator("time").nth(1).get_attribute("datetime")
    assert datetime.fromisoformat(firing) == datetime.fromisoformat(fleet.firing)
    assert page.get_by_text("Skips").bounding_box()["y"] > rows(page, "Runs").bounding_box()["y"]


def test_hosts_say_which_schedulers_are_alive_and_a_dead_fleet_needs_attention(page, processes, tmp_path):
    start_scheduler(processes, tmp_path / "blog", rare_line("sitemap"), "--name", "blog")
    shop = start_scheduler(processes, tmp_path / "shop", rare_line("backup"), "--name", "shop")
    server = processes.serve()
    acquire(server, "stock", holder="web-4")
    page.goto(f"{server.url}/#/hosts")
    expect(rows(page, "Crontabs")).to_contain_text(["blog1 alive", "shop1 alive"])
    expect(row(page, socket.gethostname(), "Hosts")).to_contain_text("alive blog, shop")
    expect(row(page, "web-4", "Hosts")).to_contain_text("unknown")

    stop_scheduler(shop)
    expect(rows(page, "Crontabs")).to_contain_text(["shopnone alive", "blog1 alive"])
    warning = "Crontab shop has no live scheduler"
    for route in ["jobs", "locks/backup"]:
        page.goto(f"{server.url}/#/{route}")
        expect(page.locator(f"main.{route.split('/')[0]}-page .notice")).to_contain_text(warning)
    page.get_by_role("navigation").get_by_role("link", name="Locks").click()
    page.get_by_role("list", name="Needs attention").get_by_text(warning).click()
    row(page, socket.gethostname(), "Hosts").click()
    expect(page.get_by_text("This host has a live scheduler for blog. No other host schedules blog.")).to_be_visible()


def test_a_hang_is_told_in_the_words_of_the_alert(page, serve, cli):
    text = "seems to hang (its run on <b>web-1</b> has taken 12h00m; its time limit is 2h)"

    def hang(answer):
        hung = {"host": "web-1", "held_ms": 43_200_000, "at_most_ms": 7_200_000}
        answer["jobs"][0].update(state="late", late=True, missed=True, missed_text=text, hung=hung)

    assert cli("run", "report", "--once", "365d", "--", "true").returncode == 0
    server = serve()
    acquire(server, "report", holder="web-1")
    edit_answers(page, hang, r"/v1/jobs$")
    page.goto(server.url)
    expect(row(page, "report")).to_contain_text("missedweb-1")
    finding = page.get_by_role("list", name="Needs attention").get_by_role("listitem")
    expect(finding).to_contain_text(f"missedreportIt {text}; last success")
    finding.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("reportmissed")


def test_a_name_that_fits_is_not_shortened(page, serve):
    server = serve()
    for name in ["go:heartbeat", "go:reconciliation"]:
        acquire(server, name)
    page.goto(server.url)
    expect(rows(page)).to_have_count(2)
    parts = rows(page).locator(".name > *")
    assert parts.evaluate_all("parts => parts.every(part => part.scrollWidth <= part.clientWidth)")


def test_dead_and_timed_out_jobs_are_counted_and_a_waiting_one_is_not(page, serve, cli):
    server = serve()
    assert cli("run", "slow", "--overdue", "1d", "--at-most", "100ms", "--", "sleep", "60").returncode == 124
    assert cli("run", "waiting", "--once", "1s", "--overdue", "1d", "--", "true").returncode == 0
    acquire(server, "dead", ttl="1s", once="365d")
    page.goto(f"{server.url}/#/jobs")
    expect(row(page, "dead", "Jobs")).to_contain_text(re.compile("failed.*vanished"))
    expect(row(page, "slow", "Jobs")).to_contain_text(re.compile("failed.*timed out"))
    expect(row(page, "waiting", "Jobs")).to_contain_text(re.compile("ok.*this period"))
    expect(page.get_by_role("navigation").get_by_role("link", name="Jobs").locator(".count")).to_have_text("2")
    page.get_by_role("link", name="slow").click()
    expect(rows(page, "Runs").locator(".badge")).to_have_text(["timed out"])


def test_attempts_and_takeovers_are_shown(page, serve):
    server = serve()
    job = {"once": "0 0 29 2 *", "standby": "10m", "retries": 1, "retry_delay": "5m"}
    acquire(server, "report", ttl="1s", **job)
    lease = server.request("POST", path_of("report"), {"ttl": LONG, **job}).json["lease"]
    assert server.request("DELETE", f"{path_of('report')}/lease", {"succeeded": False}, {"Lease": lease}).status == 204
    page.goto(f"{server.url}/#/jobs")
    expect(row(page, "report", "Jobs")).to_contain_text(re.compile("attempt 2, takeover.*retrying"))
    page.get_by_role("link", name="report").click()
    expect(rows(page, "Runs")).to_contain_text([re.compile("failed.*attempt 2, takeover"), "vanished"])


def test_hosts_events_and_doctor(page, serve):
    server = serve()
    page.goto(f"{server.url}/#/hosts")
    expect(page.get_by_text("No hosts yet")).to_be_visible()
    lease = acquire(server, "stock", holder="web-4")
    acquire(server, "other", holder="web-5")
    row(page, "web-4", "Hosts").click()
    expect(page.get_by_text("Not safe to reboot.")).to_be_visible()
    release(server, lease)
    expect(page.get_by_text("No leases")).to_be_visible()

    page.goto(f"{server.url}/#/events?q=web-4")
    expect(rows(page, "Events").locator(".badge")).to_have_text(["released", "acquired"])
    with page.expect_download() as download:
        button(page, "Export NDJSON").click()
    events = [json.loads(line) for line in download.value.path().read_text().splitlines()]
    assert [(event["name"], event["event"]) for event in events] == [("stock", "acquired"), ("stock", "released")]

    page.get_by_role("link", name="Doctor").click()
    expect(page.get_by_role("list", name="Checks")).to_contain_text("okreachable")


def test_break_asks_for_a_name_and_a_reason(page, serve):
    server = serve("--allow", "break")
    lease = acquire(server, "stock:sync", holder="web-4")
    page.goto(f"{server.url}/#/locks/stock%3Async")
    button(page, "Break…").click()
    dialog = page.get_by_role("dialog")
    button(dialog, "Break lease").click()
    expect(dialog.locator("input:invalid")).to_have_count(2)

    explain(dialog)
    dialog.get_by_label("Open the lock at once").check()
    with page.expect_request("**/break") as request:
        button(dialog, "Break lease").click()
    assert request.value.post_data_json == {"token": lease["token"], "by": "alice", "note": "host is gone", "now": True}
    expect(page.get_by_text("Nobody holds this lock")).to_be_visible()
    expect(row(page, "broken", "Events")).to_contain_text("alice")
    expect(button(page, "Pause…")).to_have_count(0)
    assert server.request("PUT", f"{path_of('stock:sync')}/lease", None, {"Lease": lease["lease"]}).status == 410


def test_break_spares_a_holder_that_came_after_the_dialog_opened(page, serve):
    server = serve("--allow", "break")
    first = acquire(server, "stock", holder="web-4")
    page.goto(f"{server.url}/#/locks/stock")
    button(page, "Break…").click()
    release(server, first)
    second = acquire(server, "stock", holder="web-5")
    expect(page.locator("main .facts")).to_contain_text("web-5")

    dialog = page.get_by_role("dialog")
    explain(dialog)
    with page.expect_response("**/break") as response:
        button(dialog, "Break lease").click()
    assert response.value.status == 409
    expect(dialog.get_by_role("alert")).to_be_visible()
    assert server.request("GET", path_of("stock")).json["token"] == second["token"]


def test_pause_and_resume(page, serve):
    server = serve("--allow", "pause")
    acquire(server, "report:daily")
    page.goto(f"{server.url}/#/locks/report%3Adaily")
    button(page, "Pause…").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name or pattern").fill("report:*")
    explain(dialog)
    button(dialog, "Pause").click()
    expect(page.locator("main .notice")).to_contain_text(re.compile(r"report:\* is paused by alice.*host is gone"))
    assert server.request("POST", path_of("report:weekly")).json["reason"] == "paused"

    button(page, "Resume…").click()
    button(dialog, "Resume").click()
    expect(button(page, "Pause…")).to_be_visible()
    until(lambda: server.request("POST", path_of("report:weekly")).status == 201)


def test_a_pause_names_the_job_of_another_namespace_that_runs_on(page, serve, cli):
    cli("run", "purge", "--namespace", "app", "--overdue", "26h", "--", "true")
    # A job of another namespace joins the list once a reader names it.
    assert "app:purge" in cli("jobs", "app:purge").stdout
    server = serve("--allow", "pause")
    until(lambda: server.request("GET", "/v1/jobs").json["jobs"])
    page.goto(server.url)
    button(page, "Pause…").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name or pattern").fill("*")
    explain(dialog)
    button(dialog, "Pause").click()
    expect(page.get_by_role("dialog", name="The pause does not stop every job")).to_contain_text("app:purge")
    button(dialog, "Close").click()
    expect(dialog).to_have_count(0)


def test_the_page_is_marked_while_disconnected_and_recovers(page, serve):
    server = serve()
    acquire(server, "before")
    page.goto(server.url)
    expect(row(page, "before")).to_be_visible()
    # The server stays up, because another process could take a port that was given up.
    page.context.set_offline(True)
    expect(page.locator("#connection")).to_have_text("Disconnected")
    expect(page.get_by_role("alert")).to_have_text("No data from the server.")
    expect(page.locator("main")).to_have_css("filter", "grayscale(1)")
    expect(row(page, "before")).to_be_visible()

    acquire(server, "after")
    page.context.set_offline(False)
    expect(row(page, "after")).to_be_visible()
    expect(page.locator("#connection")).to_have_text("Live")
    expect(page.get_by_role("alert")).to_have_count(0)

    assert server.stop() == 0
    expect(page.locator("#connection")).to_have_text("Disconnected")


def test_a_failing_store_is_not_shown_as_healthy(page, serve):
    server = serve()
    acquire(server, "stock")
    page.goto(server.url)
    expect(page.get_by_text("Nothing needs attention.")).to_be_visible()
    edit_answers(page, lambda answer: answer.update(error="connection refused"))
    expect(page.locator("#connection")).to_have_text("Store failing")
    expect(page.locator(".banner")).to_contain_text("Connection refused.")
    expect(page.get_by_text("Nothing needs attention.")).to_have_count(0)


def test_an_old_sample_does_not_run_a_lease_down(page, serve):
    def two_hours_later(answer):
        if "now" in answer:
            now = datetime.fromisoformat(answer["now"])
            answer["now"] = (now + timedelta(hours=2)).isoformat()

    server = serve()
    acquire(server, "stock")
    edit_answers(page, two_hours_later)
    page.goto(server.url)
    expect(page.locator("#connection")).to_contain_text("Stale")
    expect(row(page, "stock").locator(".badge")).to_have_text("held")
    expect(row(page, "stock").locator(".lease.good")).to_have_text(re.compile(r"^(1h 00m|[3-5]\dm \d\ds)$"))


def test_markup_stays_text(page, serve):
    server = serve("--raw-name", "--allow", "break,pause")
    name = "<i>a/b?c#d%</i>"
    acquire(server, name, note=MARKUP)
    assert server.request("PUT", "/v1/pauses/other", {"for": LONG, "note": MARKUP, "by": "<u>bob"}).status == 200
    injected = page.locator("body :is(b, u, [onerror]), body i:not([class])")
    page.goto(server.url)
    expect(row(page, name)).to_contain_text(MARKUP)
    expect(page.get_by_role("list", name="Pauses")).to_contain_text(MARKUP)
    expect(injected).to_have_count(0)

    row(page, name).get_by_role("link", name=name).click()
    expect(page.locator(".facts")).to_contain_text(MARKUP)
    button(page, "Break…").click()
    expect(page.get_by_role("dialog")).to_contain_text(name)
    expect(injected).to_have_count(0)
    expect(page).to_have_title(f"{name} · Leasehold")


def test_a_token_is_asked_for_and_limits_what_is_shown(page, serve, tmp_path):
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(
        f'[[token]]\nname = "oncall"\nsecret = "{SECRET}"\nread = ["deploy:*"]\n'
        f'[[token]]\nname = "ci"\nsecret = "ci-{SECRET}"\nlock = ["*"]\n'
    )
    tokens.chmod(0o600)
    server = serve("--auth-file", tokens)
    for name in ["billing", "deploy:prod"]:
        acquire(server, name, {"Authorization": f"Bearer ci-{SECRET}"})
    page.goto(server.url)
    page.get_by_label("Token").fill("not-the-secret-of-any-token")
    button(page, "Sign in").click()
    expect(page.get_by_role("alert")).to_have_text("The server did not accept this token.")

    page.get_by_label("Token").fill(SECRET)
    button(page, "Sign in").click()
    expect(rows(page).locator(".name")).to_have_text(["deploy:prod"])
    page.reload()
    expect(page.get_by_text("Signed in as oncall")).to_be_visible()
    button(page, "Sign out").click()
    expect(page.get_by_label("Token")).to_be_visible()
    assert SECRET not in page.evaluate("JSON.stringify([sessionStorage, localStorage, location.href])")


def test_a_server_without_an_auth_file_advises_a_stranger_and_asks_for_no_token(page, serve):
    page.set_extra_http_headers({"X-Forwarded-For": "192.0.2.7"})
    page.goto(serve().url)
    expect(page.get_by_role("alert")).to_contain_text("Start the server with --auth-file")
    expect(page.get_by_label("Token")).to_have_count(0)


def test_keyboard_and_theme(page, serve):
    server = serve()
    for name in ["mail:a", "mail:b", "other"]:
        acquire(server, name)
    page.goto(server.url)
    expect(rows(page)).to_have_count(3)
    page.keyboard.type("/mail")
    expect(rows(page)).to_have_count(2)
    expect(page).to_have_url(f"{server.url}/#/locks?q=mail")
    for key in ["ArrowDown", "ArrowDown", "Enter"]:
        page.keyboard.press(key)
    expect(page.get_by_role("heading", level=1)).to_contain_text("mail:b")

    page.keyboard.press("?")
    expect(page.get_by_role("dialog")).to_contain_text("Keyboard shortcuts")
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.keyboard.press("t")
    page.reload()
    expect(page.locator("html")).to_have_css("color-scheme", "dark")


def test_rows_keep_their_order_while_in_use(page, serve):
    server = serve()
    lease = acquire(server, "b")
    acquire(server, "c")
    page.goto(server.url)
    expect(rows(page)).to_have_count(2)
    page.keyboard.press("ArrowDown")
    release(server, lease)
    acquire(server, "a")
    expect(rows(page)).to_contain_text(["bfree", "cheld", "aheld"])
    page.keyboard.press("Escape")
    expect(rows(page).locator(".name")).to_have_text(["a", "c"])


def test_ten_thousand_locks(page, serve):
    server = serve()
    connection = server.connect()
    for number in range(10_000):
        connection.request("POST", path_of(f"order:{number}"), json.dumps({"ttl": "6h", "holder": f"api-{number % 7}"}))
        response = connection.getresponse()
        assert response.status == 201, response.read()
        response.read()
    connection.close()

    page.goto(server.url)
    expect(rows(page)).to_contain_text(["order:*10,000 locks"])
    button(page, "order:*").click()
    expect(page.get_by_role("table", name="Locks")).to_have_attribute("aria-rowcount", "10002")
    assert page.locator("*").count() < 3000
    page.keyboard.press("End")
    expect(row(page, "order:9999")).to_be_focused()
    expect(row(page, "order:9999")).to_be_in_viewport()

    page.get_by_label("Filter").fill("order:7777")
    expect(rows(page).locator(".name")).to_have_text(["order:7777"])


def test_each_holder_of_a_semaphore_has_its_own_break(page, serve):
    server = serve("--allow", "break")
    healthy, dead = (acquire(server, "pool", slots=2, holder=host) for host in ["web-1", "web-2"])
    page.goto(f"{server.url}/#/locks/pool")
    expect(page.get_by_text("Semaphore · Limit 2")).to_be_visible()
    holder = page.locator(".holder").filter(has_text="web-2")
    expect(holder).to_contain_text(f"Fencing token{dead['token']}")
    expect(holder).not_to_contain_text("pid")
    button(holder, "Break…").click()
    dialog = page.get_by_role("dialog")
    explain(dialog)
    button(dialog, "Break lease").click()
    expect(holder).to_have_count(0)
    assert [holder["token"] for holder in server.request("GET", path_of("pool")).json["holders"]] == [healthy["token"]]


def test_a_full_timeline_says_so_and_long_names_keep_what_differs(page, serve):
    server = serve()
    names = [
        f"customer-reporting-pipeline:{region}:nightly-aggregation:{n}" for region in ["eu", "us"] for n in "12345"
    ]
    for name in names:
        acquire(server, name)
    page.goto(server.url)
    expect(page.get_by_text("8 of 10 locks")).to_be_visible()
    whole = """link => [...link.children]
        .filter(part => part.scrollWidth <= part.clientWidth)
        .filter(part => part.getBoundingClientRect().right <= link.getBoundingClientRect().right + 1)
        .map(part => part.textContent).join()"""
    for links, total in [(rows(page).locator(".name"), 10), (page.locator(".lane .name"), 8)]:
        assert len({link.evaluate(whole) for link in links.all()}) == total


def test_times_are_local(browser, serve):
    server = serve()
    acquire(server, "job")
    [event] = until(lambda: server.request("GET", "/v1/overview").json["events"])
    utc = datetime.fromisoformat(event["at"])
    with browser.new_context(timezone_id="Asia/Kolkata") as context:
        page = context.new_page()
        page.goto(f"{server.url}/#/events")
        time = rows(page, "Events").locator("time")
        expect(time).to_have_text(f"{utc + timedelta(hours=5, minutes=30):%H:%M:%S}")
        expect(time).to_have_attribute("title", re.compile(rf"GMT\+5:30 \({utc:%H:%M:%S} UTC\)"))


NO_HOST = {"proxy_set_header Host $http_host;": ""}
DECODING = {"7070$locks_uri": "7070/", 'proxy_set_header Authorization "";': ""}


@pytest.fixture
def behind_nginx(browser, serve, cli, tmp_path):
    """`behind_nginx(edits, path)` opens a page behind the edited recipe, where `deploy/production` is held."""
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(f'[[token]]\nname = "oncall"\nsecret = "{SECRET}"\nadmin = ["*"]\n')
    assert cli("run", "deploy/production", "--", "true").returncode == 0
    server = serve("--auth-file", tokens, "--allow", "break,pause")
    acquire(server, "deploy/production", {"Authorization": f"Bearer {SECRET}"})
    login = {"username": LOGIN[0], "password": LOGIN[1]}
    with contextlib.ExitStack() as stack:

        def start(edits, path="/locks/#/locks/deploy%2Fproduction"):
            proxy = stack.enter_context(nginx_recipe(tmp_path, server, edits))
            page = stack.enter_context(browser.new_context(ignore_https_errors=True, http_credentials=login)).new_page()
            page.set_default_timeout(TIMEOUT * 1000)
            page.goto(proxy.url + path)
            return page

        yield start


def sign_in_and_break(page):
    page.get_by_label("Token").fill(SECRET)
    button(page, "Sign in").click()
    expect(rows(page, "Runs").locator(".badge")).to_have_text(["running", "ok"])
    button(page, "Break…").click()
    explain(page.get_by_role("dialog"))
    button(page, "Break lease").click()


@pytest.mark.parametrize("edits", [{}, DECODING], ids=["recipe", "decoding"])
def test_history_break_and_pause_work_under_a_prefix_with_a_login(behind_nginx, edits):
    page = behind_nginx(edits)
    sign_in_and_break(page)
    expect(page.get_by_text("Nobody holds this lock")).to_be_visible()
    button(page, "Pause…").click()
    explain(page.get_by_role("dialog"))
    button(page.get_by_role("dialog"), "Pause").click()
    expect(page.locator("main .notice.pause")).to_contain_text("deploy/production is paused")


def test_a_proxy_that_replaces_the_host_shows_the_locks_and_names_the_fix(behind_nginx):
    page = behind_nginx(NO_HOST)
    sign_in_and_break(page)
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(re.compile("Origin.*proxy.*--allow-host"))


def test_a_page_without_its_scripts_says_so(behind_nginx):
    page = behind_nginx({"location /locks/": "location /locks", "7070$locks_uri": "7070/"}, "/locks")
    expect(page.get_by_text("must end in a slash")).to_be_visible()


def test_a_failing_webhook_needs_attention_until_it_accepts(page, serve, cli, webhook):
    webhook.status = lambda _: 404
    server = serve("--notify-url", webhook.url)
    cli("run", "report", "--overdue", "1h", "--", "false")
    page.goto(server.url)
    finding = page.get_by_role("list", name="Needs attention").get_by_text("Notifications do not arrive")
    expect(finding).to_contain_text("404 Not Found")
    assert "s3cret" not in page.content()
    webhook.status = lambda _: 204
    expect(finding).to_have_count(0)


def test_a_failed_night_is_explained_and_repaired_once(page, processes, webhook, tmp_path):
    server = processes.serve("--allow", "output,trigger", "--notify-url", webhook.url)
    fleet = Fleet(processes, "--keep-output", "4KiB", copies=3)
    assert webhook.next_event() == ("report", "failed")
    page.goto(f"{server.url}/#/jobs")
    row(page, "report", "Jobs").get_by_role("link", name="report").click()
    button(page, "Show output").click()
    output = page.get_by_role("region", name="Output of token")
    expect(output).to_contain_text("""<img src=x onerror="document.title='run'"><b>disk</b>""")
    assert "is full" in output.text_content() and not {"\x1b", "\x07"} & set(output.text_content())
    assert (output.locator("img, b").count(), page.title() == "run") == (0, False)
    page.screenshot(path=tmp_path / "failed.png", full_page=True)

    fleet.repair(hangs_once=True)
    button(page, "Run now…").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Earlier firing").fill("2999-01-01")
    button(dialog, "Run now").click()
    expect(dialog.get_by_role("alert")).to_contain_text("has not fired at 2999-01-01")
    page.screenshot(path=tmp_path / "dialog.png")
    dialog.get_by_label("Earlier firing").clear()
    button(dialog, "Run now").click()
    expect(page.locator("#toast")).to_contain_text("A scheduler will run report")
    fleet.kill_runner()
    assert webhook.next_event() == ("report", "recovered")
    expect(rows(page, "Runs").locator(".badge").first).to_have_text("ok")
    assert (fleet.attempts(), fleet.lines("done")) == ([1, 1, 2], [fleet.firing])

    button(page, "Run now…").click()
    dialog.get_by_label("even if it has succeeded").check()
    button(dialog, "Run now").click()
    until(lambda: len(fleet.lines("done")) == 2)
    fleet.stop()
    assert fleet.attempts() == [1, 1, 2, 1]


def test_kept_output_is_shown_as_text_on_request(page, serve, cli):
    printed = f"\x1b[31m{MARKUP}\x1b[0m"
    cli("run", "report", "--keep-output", "1k", "--", "sh", "-c", 'echo "$0"; exit 3', printed)
    page.goto(f"{serve('--allow', 'output').url}/#/locks/report")
    button(page, "Show output").click()
    expect(page.get_by_role("region", name="Output of token")).to_have_text(MARKUP)
    assert page.locator(".output pre *").count() == 0
    page.goto(f"{serve().url}/#/locks/report")
    expect(rows(page, "Runs")).to_have_count(1)
    expect(button(page, "Show output")).to_have_count(0)
