{{ config(materialized='incremental', unique_key=['item', 'day'], on_schema_change='sync_all_columns') }}
SELECT item, day, sum(units) AS units{% if is_incremental() %}, count(*) AS added{% endif %} FROM {{ ref('staged') }} GROUP BY 1, 2
