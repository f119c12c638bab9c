{{ config(materialized='view') }}
SELECT nr, item, region, units, day FROM {{ source('shop', 'sales') }}
