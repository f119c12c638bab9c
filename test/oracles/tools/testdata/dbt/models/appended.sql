{{ config(materialized='incremental') }}
SELECT item, count(*) AS n, max(nr) AS last FROM {{ ref('staged') }}
{% if is_incremental() %}WHERE nr > (SELECT max(last) FROM {{ this }}){% endif %}
GROUP BY item
