INSERT INTO pulses SELECT i, 'k' || i % 2, TIMESTAMPTZ '2026-01-01 00:00:00+00' + i * INTERVAL '25 seconds' FROM generate_series(10, 16) i ORDER BY i;
DELETE FROM notes WHERE id = 3;
INSERT INTO places VALUES (3, 'POINT(2 2)');
INSERT INTO encoded VALUES (3, 'later');
