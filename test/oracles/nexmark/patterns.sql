-- Not one of Nexmark's queries: a bidder's low bids, followed by a high one.
SELECT * FROM bid MATCH_RECOGNIZE (PARTITION BY bidder ORDER BY "dateTime"
    MEASURES count(low.price) AS tries, high.price AS price
    ONE ROW PER MATCH AFTER MATCH SKIP PAST LAST ROW
    PATTERN (low+ high) WITHIN INTERVAL '10' MINUTE
    DEFINE low AS low.price < 10000, high AS high.price > 10000000) AS m
