-- The shop's own tables. The outbox comes from `switchyard outbox sql`.

CREATE TABLE orders (
  id       text PRIMARY KEY,
  customer text NOT NULL,
  items    jsonb NOT NULL,
  -- The task that fulfils the order. It is set in the transaction that inserts the row.
  task_id  uuid
);

-- The ledger stands for the outside world: the mail server, the payment provider, the warehouse and the courier.
CREATE TABLE ledger (
  seq             bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  at              timestamptz NOT NULL DEFAULT clock_timestamp(),
  effect          text NOT NULL,
  subject         text NOT NULL,
  detail          jsonb NOT NULL,
  idempotency_key text UNIQUE,
  calls           integer NOT NULL DEFAULT 1
);
CREATE INDEX ON ledger (subject);

-- Like a real provider, the ledger ignores a call whose idempotency key it has seen. It only counts it.
CREATE FUNCTION record_effect(effect text, subject text, detail jsonb, idempotency_key text) RETURNS void LANGUAGE sql AS $$
  INSERT INTO ledger (effect, subject, detail, idempotency_key) VALUES ($1, $2, $3, $4)
  ON CONFLICT (idempotency_key) DO UPDATE SET calls = ledger.calls + 1
$$;
