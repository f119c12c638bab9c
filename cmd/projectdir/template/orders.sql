-- A project is a directory of SQL files. The order of files and statements does not matter.
-- After a change, run millrace test, millrace plan and millrace apply.

CREATE STREAM orders (
  customer TEXT,
  amount NUMERIC(10, 2),
  at TIMESTAMPTZ,
  WATERMARK FOR at AS at - INTERVAL '5 seconds'
) WITH (key = 'customer');

CREATE MATERIALIZED VIEW customer_totals AS
  SELECT customer, count(*) AS orders, sum(amount) AS amount
  FROM orders
  GROUP BY customer;

CREATE MATERIALIZED VIEW revenue_per_minute WITH (emit = 'final', retention = '30 days') AS
  SELECT window_start, sum(amount) AS amount
  FROM TUMBLE(orders, at, INTERVAL '1 minute')
  GROUP BY window_start, window_end;

CREATE ALERT big_spender WITH (for = '2 minutes', summary = '{customer} has spent {amount} in 10 minutes') AS
  SELECT customer, sum(amount) AS amount
  FROM orders
  WHERE at > now() - INTERVAL '10 minutes'
  GROUP BY customer
  HAVING sum(amount) > 1000;
