{{ config(materialized='view') }}
SELECT region, manager, total, rank() OVER (ORDER BY total DESC) AS place, (SELECT count(*) FROM {{ ref('catalog') }}) AS items
FROM {{ ref('totals') }} LEFT JOIN {{ ref('regions') }} USING (region)
