{{ config(materialized='table', indexes=[{'columns': ['total']}], post_hook="INSERT INTO {{ target.schema }}.audit VALUES ('totals')") }}
SELECT region, sum(units) AS total, sum(units) - 1 AS spare, sum(amount) AS amount, max(item) + 1 AS wide_next,
    {{ dbt.datediff('min(day)', 'max(day)', 'day') }} AS wide_days,
    {{ dbt.listagg('nr::text', "','", 'order by nr') }} AS numbers
FROM {{ ref('priced') }}
GROUP BY region -- including NULL
