-- The bids of persons who also sell: each with the person and each of the person's auctions.
SELECT b.bidder, b.price, b.channel, b.url, b.extra AS bid_extra, p.id AS person_id, p.name,
    p."emailAddress", p."creditCard", p.city, p.state, p.extra AS person_extra, a."itemName", a.description,
    a."initialBid", a.reserve, a."dateTime" AS opened, a.expires, a.seller, a.category, a.extra
FROM bid AS b
JOIN person AS p ON p.id = b.bidder
JOIN auction AS a ON a.seller = b.bidder
