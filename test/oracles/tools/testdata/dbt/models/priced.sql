{{ config(materialized='ephemeral') }}
SELECT s.*, units * price AS amount FROM {{ ref('staged') }} s JOIN {{ source('shop', 'items') }} ON id = item
