CREATE DASHBOARD orders WITH (title = 'Order processing') (
  PANEL overdue WITH (type = 'number', title = 'Unpaid orders', width = 4) AS (SELECT count(*) AS orders FROM unpaid),
  PANEL reminded WITH (type = 'number', title = 'Reminders sent', width = 4) AS (SELECT count(*) AS reminders FROM reminded),
  PANEL points WITH (type = 'number', title = 'Points credited', width = 4) AS (SELECT coalesce(sum(points), 0) AS points FROM points),
  PANEL owed WITH (type = 'bar', title = 'Unpaid amount by customer', height = 3, prefix = '$') AS (
    SELECT customer, sum(amount) AS amount FROM unpaid GROUP BY customer ORDER BY customer),
  PANEL latest WITH (type = 'table', title = 'Latest unpaid orders', height = 3) AS (
    SELECT id, u.customer, amount, r.order_id IS NOT NULL AS reminded FROM unpaid u LEFT JOIN reminded r ON r.order_id = id ORDER BY id DESC LIMIT 10)
);
