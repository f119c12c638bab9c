// Tries kafkajs: a request a line in, an answer a line out (../README.md).
const readline = require('node:readline')
const { CompressionCodecs, CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require('kafkajs')
const lz4 = require('lz4-napi')
const zstd = require('@bokuweb/zstd-wasm')

// kafkajs has only gzip of its own.
CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')
CompressionCodecs[CompressionTypes.LZ4] = () => ({
  compress: (encoder) => lz4.compressFrame(encoder.buffer),
  decompress: (buffer) => lz4.decompressFrame(buffer),
})
CompressionCodecs[CompressionTypes.ZSTD] = () => ({
  compress: async (encoder) => { await zstd.init(); return Buffer.from(zstd.compress(encoder.buffer)) },
  decompress: async (buffer) => { await zstd.init(); return Buffer.from(zstd.decompress(buffer)) },
})

const kafka = new Kafka({ brokers: [process.argv[2]], logLevel: logLevel.NOTHING })
const admin = kafka.admin()
const say = (answer) => process.stdout.write(JSON.stringify(answer) + '\n')
const entries = (configs) => Object.entries(configs || {}).map(([name, value]) => ({ name, value }))

const verbs = {
  async send(r) {
    const options = r.transaction ? { transactionalId: r.topic, idempotent: true, maxInFlightRequests: 1 } : {}
    const producer = kafka.producer(options)
    await producer.connect()
    try {
      const messages = r.records.map((k) => ({ key: k.key, value: k.value, headers: k.headers, timestamp: k.timestamp && String(k.timestamp) }))
      const compression = { none: 0, gzip: 1, snappy: 2, lz4: 3, zstd: 4 }[r.codec || 'none']
      const target = r.transaction ? await producer.transaction() : producer
      await target.send({ topic: r.topic, acks: -1, compression, messages })
      if (r.transaction) await target[r.transaction]()
    } finally {
      await producer.disconnect()
    }
  },

  async read(r) {
    let from = '0'
    if (r.time !== undefined) {
      await admin.connect()
      from = (await admin.fetchTopicOffsetsByTimestamp(r.topic, r.time))[0].offset
    }
    const records = []
    if (r.count) {
      const consumer = kafka.consumer({ groupId: `read ${process.pid} ${Date.now()}`, readUncommitted: !r.committed })
      await consumer.connect()
      await consumer.subscribe({ topic: r.topic, fromBeginning: true })
      await new Promise((resolve, reject) => {
        consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error))
        const eachMessage = async ({ message }) => { if (records.push(received(message)) >= r.count) resolve() }
        consumer.run({ autoCommit: false, eachMessage }).catch(reject)
        consumer.seek({ topic: r.topic, partition: 0, offset: from })
      })
      await consumer.disconnect()
    }
    return { records: records.slice(0, r.count), from: Number(from) }
  },

  async create(r) {
    const topic = { topic: r.topic, numPartitions: r.partitions, replicationFactor: -1, configEntries: entries(r.configs) }
    await admin.createTopics({ topics: [topic] })
  },
  async grow(r) {
    await admin.createPartitions({ topicPartitions: [{ topic: r.topic, count: r.partitions }] })
  },
  async partitions(r) {
    return { partitions: (await admin.fetchTopicMetadata({ topics: [r.topic] })).topics[0].partitions.length }
  },
  async configure(r) { // kafkajs has only the call that replaces all of a topic's configs
    const now = (await describe(r)).filter((c) => !c.isDefault).map((c) => [c.configName, c.configValue])
    const configEntries = entries({ ...Object.fromEntries(now), ...r.configs })
    await admin.alterConfigs({ resources: [{ type: ConfigResourceTypes.TOPIC, name: r.topic, configEntries }] })
  },
  async configs(r) {
    return { configs: Object.fromEntries((await describe(r)).map((c) => [c.configName, c.configValue])) }
  },
  async groups() {
    return { groups: (await admin.listGroups()).groups.map((g) => g.groupId) }
  },
  async delete(r) {
    await admin.deleteTopics({ topics: [r.topic] })
  },
}

const text = (buffer) => buffer === null ? null : buffer.toString()

const received = (m) => ({
  offset: Number(m.offset), timestamp: Number(m.timestamp), key: text(m.key), value: text(m.value),
  headers: Object.fromEntries(Object.entries(m.headers || {}).map(([name, value]) => [name, value.toString()])),
})

async function describe(r) {
  const answer = await admin.describeConfigs({ resources: [{ type: ConfigResourceTypes.TOPIC, name: r.topic }] })
  return answer.resources[0].configEntries
}

// Emits records whose offsets are committed.
async function join(r) {
  const consumer = kafka.consumer({ groupId: r.group, sessionTimeout: 6000, heartbeatInterval: 500, maxWaitTimeInMs: 200 })
  await consumer.connect()
  await consumer.subscribe({ topic: r.topic, fromBeginning: true })
  await consumer.run({
    autoCommit: false,
    eachBatch: async ({ batch, resolveOffset }) => {
      const offset = String(Number(batch.lastOffset()) + 1)
      await consumer.commitOffsets([{ topic: r.topic, partition: batch.partition, offset }])
      resolveOffset(batch.lastOffset())
      say({ records: batch.messages.map(received) })
    },
  })
  return consumer
}

async function main() {
  let member
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const r = JSON.parse(line)
    if (r.do === 'join') {
      member = await join(r)
    } else if (!verbs[r.do]) {
      say({ cannot: r.do })
    } else {
      try {
        if (!['send', 'read'].includes(r.do)) await admin.connect()
        say((await verbs[r.do](r)) || {})
      } catch (error) {
        say({ error: `${error.name}: ${error.message}` })
      }
    }
  }
  if (member) await member.disconnect()
  process.exit()
}

main()
