INSERT INTO fares VALUES ('b', -3);
UPDATE stock SET kind = 'bolt' WHERE id = 2;
ALTER QUEUE later_stock RESUME;
