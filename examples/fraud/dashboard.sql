CREATE DASHBOARD fraud WITH (title = 'Fraud detection', time_range = '5 minutes') (
  PANEL payments WITH (type = 'number', title = 'Payments') AS (
    SELECT sum(payments) AS payments FROM volume WHERE window_start >= $1),
  PANEL cases WITH (type = 'number', title = 'Suspicious payments') AS (
    SELECT count(*) AS cases FROM fraud_cases WHERE at >= $1),
  PANEL at_risk WITH (type = 'number', title = 'Amount at risk', prefix = '$', decimals = 0) AS (
    SELECT coalesce(sum(amount), 0) AS amount FROM fraud_cases WHERE at >= $1),
  PANEL blocked WITH (type = 'number', title = 'Blocked cards') AS (
    SELECT count(*) AS cards FROM blocked_cards),
  PANEL volume WITH (type = 'line', title = 'Payments per 10 seconds', width = 8) AS (
    SELECT window_start, payments FROM volume WHERE window_start < now() - INTERVAL '10 seconds'),
  PANEL rules WITH (type = 'bar', title = 'Cases by rule', width = 4) AS (
    SELECT rule, count(*) AS cases FROM fraud_cases WHERE at >= $1 GROUP BY rule ORDER BY rule),
  PANEL latest WITH (type = 'table', title = 'Latest cases', width = 12, height = 3, prefix = '$', decimals = 2) AS (
    SELECT at, payment, card, rule, detail, amount FROM fraud_cases ORDER BY at DESC, card LIMIT 10)
);
