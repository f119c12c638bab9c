-- The objects and operators of 47d7088. Each batch of events ends with a round that carries the same time to every partition, so
-- that watermarks do not depend on how records are partitioned.
CREATE STREAM events (id BIGINT, k TEXT, n BIGINT, x DOUBLE PRECISION, amount NUMERIC(10, 2), tags TEXT[], doc JSONB, at TIMESTAMPTZ,
  WATERMARK FOR at AS at - INTERVAL '5 minutes') WITH (key = 'id');
CREATE STREAM lines (id BIGINT, note TEXT) WITH (format = 'csv');
CREATE STREAM bid WITH (source = 'nexmark', kind = 'bid', events = 1000, rate = 100000);
CREATE TABLE owners (k TEXT PRIMARY KEY, name VARCHAR(20) NOT NULL, level INTEGER DEFAULT 1 CHECK (level > 0));
CREATE TABLE numbered (id BIGINT GENERATED ALWAYS AS IDENTITY, label TEXT);
CREATE TABLE keyless (a BIGINT, b TEXT);
CREATE TABLE typed (id BIGINT PRIMARY KEY, b BOOLEAN, raw BYTEA, d DATE, t TIME, ts TIMESTAMP, span INTERVAL, u UUID, r STRUCT<a BIGINT, b TEXT>, ns BIGINT[]);
CREATE TABLE scores (id BIGINT PRIMARY KEY, k TEXT, points BIGINT, x DOUBLE PRECISION);
CREATE INDEX scores_k ON scores (k);
INSERT INTO owners SELECT 'k' || i, 'owner ' || i, 1 + i % 3 FROM generate_series(0, 3) i;
CREATE VIEW large AS SELECT id, k, n FROM events WHERE n > 90;
CREATE MATERIALIZED VIEW filtered AS SELECT id, upper(k) AS k, doc ->> 'v' AS v, regexp_replace(k, '[0-9]', '#') AS masked FROM events WHERE id % 17 = 0;
CREATE MATERIALIZED VIEW totals AS SELECT k, count(*) AS c, sum(n) AS n, sum(x) AS x, avg(amount) AS amount, min(at) AS earliest, max(n) AS most,
  count(DISTINCT n) AS kinds, approx_count_distinct(id) AS about, bool_or(n > 95) AS high FROM events GROUP BY k;
CREATE INDEX totals_c ON totals (c);
CREATE MATERIALIZED VIEW overall AS SELECT count(*) AS groups, sum(c) AS c, min(most) AS most FROM totals;
CREATE MATERIALIZED VIEW retractable AS SELECT k, min(points) AS least, max(points) AS most, sum(x) AS x, var_pop(x) AS variance, median(points) AS middle,
  string_agg(id::text, ',' ORDER BY id) AS ids FROM scores GROUP BY k;
CREATE MATERIALIZED VIEW rolled AS SELECT k, n % 2 AS odd, count(*) AS c FROM events GROUP BY ROLLUP (k, n % 2);
CREATE MATERIALIZED VIEW distinct_rows AS SELECT DISTINCT k, points % 2 AS odd FROM scores;
CREATE MATERIALIZED VIEW by_tag AS SELECT tag, count(*) AS c FROM events, unnest(tags) AS tag GROUP BY tag;
CREATE MATERIALIZED VIEW tumbling AS SELECT window_start, count(*) AS c, sum(n) AS n FROM TUMBLE(events, at, INTERVAL '7 minutes') GROUP BY window_start, window_end;
CREATE MATERIALIZED VIEW final_windows WITH (emit = 'final') AS
  SELECT window_start, count(*) AS c FROM TUMBLE(events, at, INTERVAL '7 minutes') GROUP BY window_start, window_end;
CREATE MATERIALIZED VIEW hopping AS SELECT window_start, count(*) AS c, max(n) AS most FROM HOP(events, at, INTERVAL '5 minutes', INTERVAL '15 minutes') GROUP BY window_start, window_end;
CREATE MATERIALIZED VIEW cumulating AS SELECT window_start, window_end, sum(n) AS n FROM CUMULATE(events, at, INTERVAL '10 minutes', INTERVAL '1 hour') GROUP BY window_start, window_end;
CREATE MATERIALIZED VIEW sessions AS SELECT k, window_start, window_end, count(*) AS c FROM SESSION(events, at, INTERVAL '3 minutes') GROUP BY k, window_start, window_end;
CREATE MATERIALIZED VIEW joined AS SELECT o.name, count(*) AS c, sum(e.n * o.level) AS n FROM events e JOIN owners o ON e.k = o.k GROUP BY o.name;
CREATE MATERIALIZED VIEW outer_joined AS SELECT o.k, s.id FROM owners o FULL JOIN (SELECT * FROM scores WHERE points > 85) s ON s.k = o.k;
CREATE MATERIALIZED VIEW ownerless AS SELECT id, k FROM scores s WHERE NOT EXISTS (SELECT 1 FROM owners o WHERE o.k = s.k);
CREATE MATERIALIZED VIEW near AS SELECT a.k, count(*) AS c FROM events a JOIN events b
  ON a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL '2 minutes' GROUP BY a.k;
CREATE MATERIALIZED VIEW enriched AS SELECT o.name, count(*) AS c FROM events e JOIN owners FOR SYSTEM_TIME AS OF e._time AS o ON e.k = o.k GROUP BY o.name;
CREATE MATERIALIZED VIEW difference AS SELECT k FROM scores EXCEPT SELECT k FROM owners;
CREATE MATERIALIZED VIEW top_scores AS SELECT id, points FROM scores ORDER BY points DESC, id LIMIT 4;
CREATE MATERIALIZED VIEW top_events AS SELECT * FROM (SELECT k, id, n, row_number() OVER (PARTITION BY k ORDER BY n DESC, id) AS place FROM events) r WHERE place <= 2;
CREATE MATERIALIZED VIEW latest AS SELECT DISTINCT ON (k) k, id FROM events ORDER BY k, id DESC;
CREATE MATERIALIZED VIEW running AS SELECT id, k, sum(points) OVER (PARTITION BY k ORDER BY id) AS total, lag(points) OVER (PARTITION BY k ORDER BY id) AS before FROM scores;
CREATE MATERIALIZED VIEW ranked AS SELECT id, rank() OVER (ORDER BY points) AS place FROM scores;
CREATE MATERIALIZED VIEW bids AS SELECT count(*) AS c, sum(price) AS price FROM bid;
CREATE MATERIALIZED VIEW replaced AS SELECT count(*) AS c FROM scores;
INSERT INTO events SELECT i, 'k' || i % 5, i * 37 % 101, i / 8.0, i * 1.25, ARRAY['t' || i % 3, 'all'], jsonb_build_object('v', i),
  TIMESTAMPTZ '2024-01-01 00:00:00+00' + i * INTERVAL '10 seconds' FROM generate_series(1, 120) i;
INSERT INTO events (id, k, n, at) SELECT 1000 + i, 'round', 1, TIMESTAMPTZ '2024-01-01 00:20:00+00' FROM generate_series(1, 16) i;
INSERT INTO lines VALUES (1, 'a, "quoted" note'), (2, NULL), (3, '');
ALTER STREAM lines ADD COLUMN added BIGINT DEFAULT 7;
INSERT INTO lines VALUES (4, 'four', 4);
INSERT INTO scores SELECT i, 'k' || i % 5, i * 53 % 97, i * 0.1 FROM generate_series(1, 24) i;
UPDATE scores SET points = points + 10 WHERE id % 4 = 0;
DELETE FROM scores WHERE id % 7 = 0;
INSERT INTO numbered (label) VALUES ('one'), ('two');
INSERT INTO keyless VALUES (1, 'same'), (1, 'same');
INSERT INTO typed VALUES (1, true, '\x00ff', '2024-02-29', '12:34:56.789', '2024-02-29 01:02:03', '1 mon 2 days 03:04:05', '00000000-0000-4000-8000-000000000001', ROW(1, 'a b'), ARRAY[1, NULL, 3]),
  (2, NULL, NULL, 'infinity', NULL, NULL, NULL, NULL, NULL, '{}');
ALTER TABLE owners ADD COLUMN city TEXT DEFAULT 'Bern';
ALTER TABLE keyless RENAME TO unkeyed;
CREATE OR REPLACE MATERIALIZED VIEW replaced AS SELECT count(*) AS c, sum(points) AS points FROM scores;
CREATE MATERIALIZED VIEW from_now WITH (start = 'now') AS SELECT count(*) AS c FROM events;
CREATE TABLE dropped AS SELECT k, count(*) AS c FROM scores GROUP BY k;
DROP TABLE dropped;
