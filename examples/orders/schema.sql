CREATE STREAM orders (id BIGINT, customer TEXT, amount NUMERIC(8, 2), at TIMESTAMPTZ) WITH (key = 'customer', retention = '1 day');
CREATE STREAM payments (order_id BIGINT, customer TEXT, amount NUMERIC(8, 2), at TIMESTAMPTZ) WITH (key = 'customer', retention = '1 day');

-- The workers write these tables.
CREATE TABLE points (customer TEXT PRIMARY KEY, points BIGINT);
CREATE TABLE reminded (order_id BIGINT PRIMARY KEY, customer TEXT);

-- Each payment is a job. The payments of one customer are processed in order.
CREATE QUEUE rewards ON payments WITH (ordered = true, backoff = '1 second', max_attempts = 3);

-- An order enters this view when it is 30 seconds old, and leaves it when it is paid.
CREATE MATERIALIZED VIEW unpaid AS
  SELECT o.id, o.customer, o.amount
  FROM (SELECT * FROM orders WHERE at <= now() - INTERVAL '30 seconds' AND at > now() - INTERVAL '1 hour') o
  LEFT JOIN (SELECT order_id FROM payments WHERE at > now() - INTERVAL '1 hour') p ON p.order_id = o.id
  WHERE p.order_id IS NULL;

-- Each row that enters the view is a job. A payment withdraws the job if no worker has taken it.
CREATE QUEUE reminders ON unpaid;
