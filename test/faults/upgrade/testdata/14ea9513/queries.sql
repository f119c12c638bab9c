SELECT * FROM continued;
SELECT * FROM stock;
SELECT * FROM stocked;
SELECT * FROM own_stock;
SELECT id FROM heavy;
SELECT stock_count();
