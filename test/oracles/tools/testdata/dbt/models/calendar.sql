{{ config(materialized='table', unlogged=true) }}
SELECT nr, {{ dbt.date_trunc('month', 'day') }} AS month, {{ dbt.last_day('day', 'month') }} AS last, {{ dbt.dateadd('day', 7, 'day') }} AS due,
    {{ dbt.hash('region') }} AS hashed, {{ dbt.split_part('region', "'o'", -1) }} AS rest, 'x' AS constant, NULL AS nothing
FROM {{ ref('staged') }}
