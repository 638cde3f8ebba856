-- The table of the four applications. Leasehold's own tables come from `leasehold init --print`.
CREATE TABLE booking (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    account text NOT NULL,
    kind text NOT NULL,
    order_id text NOT NULL
);
