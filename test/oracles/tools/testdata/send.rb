# Sends 300 records to the port in ARGV[0] with the client that Fluentd uses, which reloads its list of nodes on the way.
require "elasticsearch"

client = Elasticsearch::Client.new(url: "http://localhost:#{ARGV[0]}", reload_connections: 10)
(0...300).each_slice(10) do |numbers|
  result = client.bulk(body: numbers.map { |n| { index: { _index: "ruby-2025.03.01", data: { n: n, text: "línea \"#{n}\"", user: { id: n % 7 } } } } })
  raise result.to_s if result["errors"]
end
client.indices.refresh(index: "ruby-2025.03.01")
