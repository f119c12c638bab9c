CREATE STREAM payments (
  id BIGINT, card TEXT, amount NUMERIC(10, 2), city TEXT, lon DOUBLE PRECISION, lat DOUBLE PRECISION, at TIMESTAMPTZ,
  WATERMARK FOR at AS at - INTERVAL '2 seconds'
) WITH (key = 'card', retention = '1 day');

-- A terminal that gets no answer sends its payment again. A repeated payment must not count as another attempt.
CREATE MATERIALIZED VIEW unique_payments WITH (state_ttl = '10 minutes', retention = '1 day') AS
  SELECT DISTINCT ON (id) * FROM payments ORDER BY id, _time;

-- A thief tries a stolen number with small amounts, and then spends.
CREATE MATERIALIZED VIEW card_testing WITH (retention = '7 days') AS
  SELECT * FROM unique_payments MATCH_RECOGNIZE (
    PARTITION BY card ORDER BY at
    MEASURES big.id AS payment, big.at AS at, big.amount AS amount, count(small.id) AS tries
    PATTERN (small{3,} big) WITHIN INTERVAL '10' MINUTE
    DEFINE small AS small.amount < 3, big AS big.amount > 500);

CREATE FUNCTION km(lon1 DOUBLE PRECISION, lat1 DOUBLE PRECISION, lon2 DOUBLE PRECISION, lat2 DOUBLE PRECISION) RETURNS DOUBLE PRECISION
  RETURN ST_DistanceSphere(ST_MakePoint(lon1, lat1), ST_MakePoint(lon2, lat2)) / 1000;

-- Two consecutive payments are more than 100 km apart, and an airliner at 900 km/h could not have connected them.
CREATE MATERIALIZED VIEW impossible_travel WITH (retention = '7 days') AS
  SELECT * FROM unique_payments MATCH_RECOGNIZE (
    PARTITION BY card ORDER BY at
    MEASURES b.id AS payment, b.at AS at, b.amount AS amount, a.city AS from_city, b.city AS to_city, km(a.lon, a.lat, b.lon, b.lat) AS km
    AFTER MATCH SKIP TO NEXT ROW
    PATTERN (a b) WITHIN INTERVAL '1' DAY
    DEFINE b AS km(a.lon, a.lat, b.lon, b.lat) > greatest(100, 900 * extract(epoch FROM b.at - a.at) / 3600));

CREATE MATERIALIZED VIEW fraud_cases WITH (retention = '7 days') AS
  SELECT payment, card, at, amount, 'card testing' AS rule, tries || ' small payments, then ' || amount AS detail FROM card_testing
  UNION ALL
  SELECT payment, card, at, amount, 'impossible travel', from_city || ' to ' || to_city || ', ' || round(km) || ' km' FROM impossible_travel;

CREATE MATERIALIZED VIEW volume WITH (retention = '1 day') AS
  SELECT window_start, count(*) AS payments, sum(amount) AS amount
  FROM TUMBLE(unique_payments, at, INTERVAL '10 seconds') GROUP BY window_start, window_end;

-- block_cards.py fills this table.
CREATE TABLE blocked_cards (card TEXT PRIMARY KEY, rule TEXT NOT NULL, blocked_at TIMESTAMPTZ NOT NULL DEFAULT now());

-- A card fires for 10 minutes after a case, or until it is blocked. Its notification contains up to 10 of the payments behind it.
CREATE ALERT unblocked_card WITH (severity = 'critical', records = 10, summary = '{card} is not blocked, with {at_risk} at risk') AS
  SELECT card, count(*) AS cases, sum(amount) AS at_risk FROM fraud_cases c
  WHERE at > now() - INTERVAL '10 minutes' AND NOT EXISTS (SELECT FROM blocked_cards b WHERE b.card = c.card) GROUP BY card;
