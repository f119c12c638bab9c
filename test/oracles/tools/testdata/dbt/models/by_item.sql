{{ config(materialized='materialized_view', indexes=[{'columns': ['item']}]) }}
SELECT item, sum(units) AS units FROM {{ ref('staged') }} GROUP BY item
