"""Makes one call with the Python package. `front_ends.py` describes the protocol."""

import signal
import sys
import threading

import leasehold

KIND, NAME = sys.argv[1:3]
OPTIONS = dict(option.split("=", 1) for option in sys.argv[3:])


class JobFailed(Exception):
    pass


def duration(option: str) -> str | None:
    return f"{OPTIONS[option]}ms" if option in OPTIONS else None


def user_code(state: str = "held") -> str:
    print(state)
    if (ending := input()) == "fail":
        raise JobFailed
    return ending


def job_code(run: leasehold.JobRun) -> None:
    try:
        ending = user_code()
        if ending == "describe":
            ending = user_code(f"{run.attempt} {int(run.period_start.timestamp()) if run.period_start else 0}")
    except JobFailed:
        run.set_failure_reason("no rows")
        raise
    if ending == "await_loss":
        run.lost.wait()


def make_job(client: leasehold.Client) -> leasehold.Job:
    return client.job(
        NAME,
        period=OPTIONS.get("period"),
        key=OPTIONS.get("key"),
        ttl=duration("ttl"),
        at_least=duration("at_least"),
        at_most=duration("at_most"),
        overdue=duration("overdue"),
        standby=duration("standby"),
        retries=int(OPTIONS["retries"]) if "retries" in OPTIONS else None,
        retry_delay=duration("retry_delay"),
    )


def call(client: leasehold.Client) -> str:
    if KIND == "schedule":
        stop = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: stop.set())
        # Java and Node.js have this grace by default.
        make_job(client).schedule_with_lease(job_code, catch_up=duration("catch_up"), stop=stop, stop_grace="5s")
        sys.exit()
    if KIND == "job":
        result = make_job(client).run_with_lease(job_code)
        if isinstance(result, leasehold.Ran):
            return "released"
        return "skipped" if result.reason in ("held", "cooldown") else result.reason
    options = leasehold.LockOptions(ttl=duration("ttl"), at_least=duration("at_least"), note=OPTIONS.get("note"))
    options["wait"] = duration("wait")
    locks = client.scope() if KIND == "reentrant" else client
    if "slots" in OPTIONS:
        lock = locks.semaphore(NAME, int(OPTIONS["slots"]), **options)
    else:
        lock = locks.rwlock(NAME).read(**options) if "shared" in OPTIONS else locks.lock(NAME, **options)
    if KIND == "fail_open":
        with lock.fail_open() as lease:
            user_code("held" if lease else "unprotected")
        return "released"
    lease = lock.try_acquire() if KIND == "try" else lock.acquire(duration("wait"))
    if lease is None:
        return "busy"
    if KIND == "reentrant":
        hold(lock.acquire())
    return hold(lease)


def hold(lease: leasehold.Lease) -> str:
    if user_code() == "await_loss":
        lease.lost.wait()
    lease.release()
    return "released"


def main() -> None:
    client = leasehold.connect(OPTIONS.get("url"), timeout=duration("timeout"))
    if "connected" in OPTIONS:
        client.inspect(NAME)
    print("ready")
    input()
    try:
        print(call(client))
    except JobFailed:
        print("released")
    except leasehold.Busy as error:
        print(f"{error.code} cooldown" if error.busy.cooldown else error.code)
    except leasehold.LeaseLost as error:
        print(error.code, error.reason)
    except leasehold.LeaseholdError as error:
        print(error, error.hint or "", sep="\n", file=sys.stderr)
        print(error.code)


main()
