import psycopg
import pytest
from stores import url_of


@pytest.fixture
def db():
    with psycopg.connect(url_of("postgres"), autocommit=True) as db:
        db.execute("CREATE TABLE counter AS SELECT 0::bigint AS value")
        db.execute("CREATE TABLE increments (request text PRIMARY KEY, instance text NOT NULL)")
        yield db
        db.execute("DROP TABLE counter, increments")
