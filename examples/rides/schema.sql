-- The columns come from the first message of the file. A rider's trips stay in order.
CREATE STREAM trips WITH (proto_file = 'trip.proto', key = 'rider.id', retention = '7 days');

CREATE MATERIALIZED VIEW outcomes AS
SELECT outcome, count(*) AS trips, sum((completed).cents) AS cents FROM trips GROUP BY outcome;

-- v2: CREATE MATERIALIZED VIEW cities AS SELECT city, count(*) AS trips FROM trips GROUP BY city;
