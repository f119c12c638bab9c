-- These changes extend and retract what the operators have stored.
INSERT INTO events SELECT i, 'k' || i % 5, i * 37 % 101, i / 8.0, i * 1.25, ARRAY['t' || i % 3, 'all'], jsonb_build_object('v', i),
  TIMESTAMPTZ '2024-01-01 00:00:00+00' + i * INTERVAL '10 seconds' FROM generate_series(121, 180) i;
INSERT INTO events (id, k, n, at) SELECT 2000 + i, 'round', 1, TIMESTAMPTZ '2024-01-01 00:30:00+00' FROM generate_series(1, 16) i;
-- This record is late for every window.
INSERT INTO events (id, k, n, at) VALUES (3000, 'late', 100, '2024-01-01 00:00:01+00');
INSERT INTO lines VALUES (5, 'five', 5);
DELETE FROM scores WHERE points > 88 OR points < 10;
UPDATE scores SET k = 'k5', x = -x WHERE id % 5 = 2;
INSERT INTO scores VALUES (0, 'k1', 90, 1e-3), (1, 'k0', 5, 2) ON CONFLICT (id) DO UPDATE SET points = excluded.points;
DELETE FROM owners WHERE k = 'k0';
UPDATE owners SET level = 5 WHERE k = 'k1';
INSERT INTO owners (k, name) VALUES ('k4', 'new owner');
INSERT INTO numbered (label) VALUES ('three');
INSERT INTO unkeyed VALUES (1, 'same');
-- Constraints and dependencies are still enforced.
INSERT INTO owners (k, name) VALUES ('k1', 'duplicate');
INSERT INTO owners (k, name, level) VALUES ('k9', 'checked', 0);
INSERT INTO owners (k, name) VALUES ('k9', 'a name that is longer than allowed');
DROP TABLE scores;
