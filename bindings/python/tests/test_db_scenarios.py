"""The scenarios of `db` that all bindings share."""

import json
from pathlib import Path

import pytest
from databases import ASYNC_DRIVERS, EFFECT, KINDS, each, on
from databases import way as way

import leasehold
from leasehold.testing import Sim

SCENARIOS = json.loads((Path(__file__).parents[3] / "testing/scenarios/db.json").read_text())
OTHER_DRIVERS = ["driver-postgres-psycopg2", "driver-postgres-pg8000", "session-postgres-psycopg2"]
OTHER_DRIVERS += ["session-postgres-pg8000", "async_session-postgres-psycopg", "async_session-mysql-asyncmy"]
USUAL = ["driver-sqlite", "driver-mysql", "django-postgres", "session-mariadb", "async_session-postgres"]


class Thrown(Exception):
    pass


ERRORS = {
    Thrown: "thrown",
    leasehold.LeaseLost: "lost",
    leasehold.StaleToken: "stale",
    leasehold.ConfigError: "config",
    leasehold.FingerprintMismatch: "mismatch",
}


async def outcome(way, sim, step, index, values):
    client = way.client(sim)
    ran = []

    async def work(lease):
        ran.append(index)
        await way.execute(EFFECT)
        if step.get("work") == "throw":
            raise Thrown
        if step.get("work") == "lose_lease":
            sim.break_lease(lease)
            sim.advance("30s")
        return index

    if step["do"] == "lock":
        async with way.enter(client.lock("stock", db=way.db)) as lease:
            await work(lease)
    elif step["do"] == "job":
        result = await way.perform(client.job("report", key="k", db=way.db), work)
        assert result == leasehold.Ran(index) if ran else result.reason == "done"
    else:
        value = await way.perform(client.idempotent("pay", fingerprint=step.get("fingerprint"), db=way.db), work)
        values += ran
        assert value == values[-1]
    return "ran" if ran else "done"


@pytest.mark.parametrize("steps", [each["steps"] for each in SCENARIOS], ids=[each["name"] for each in SCENARIOS])
@on(*USUAL, "asyncpg-postgres", full=[*ASYNC_DRIVERS, *each(*KINDS), *OTHER_DRIVERS])
async def test_scenario(way, steps):
    sim = Sim()
    values = []
    for index, step in enumerate(steps):
        match step["do"]:
            case "lose_store":
                sim = Sim()
            case "sql":
                way.server.sql(step["sql"])
            case "sweep":
                assert await way.sweep() == step["swept"]
            case "forget_call":
                assert await way.result(way.client(sim).idempotent("pay").forget())
            case "forget_job":
                assert await way.result(way.client(sim).job("report", key="k").forget())
            case _:
                try:
                    seen = await outcome(way, sim, step, index, values)
                except tuple(ERRORS) as error:
                    seen = ERRORS[type(error)]
                    assert seen != "config" or (error.code == "LH0062" and "init --print" in error.hint)
                assert (seen, way.server.effects) == (step["expect"], step["effects"]), index
                for name in ["stock", "report", "pay"]:
                    assert not sim.client().inspect(name).holders
