import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.util.Iterator;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import millrace.v1.IngestGrpc;
import millrace.v1.IngestOuterClass.AppendRequest;
import millrace.v1.IngestOuterClass.AppendResponse;
import millrace.v1.IngestOuterClass.DescribeProducerRequest;
import millrace.v1.LogGrpc;
import millrace.v1.LogOuterClass.ReadRecord;
import millrace.v1.LogOuterClass.ReadRequest;
import millrace.v1.LogOuterClass.ReadResponse;
import rides.TripOuterClass.Trip;

/** The programs of examples/rides in Java. The producer keeps several requests in flight. Arguments: produce ADDRESSES COUNT, or consume ADDRESSES. */
public final class Rides {
    static final int PER_REQUEST = 1000;
    static final int IN_FLIGHT = 8;
    static final Set<Status.Code> TEMPORARY = Set.of(Status.Code.UNAVAILABLE, Status.Code.DEADLINE_EXCEEDED, Status.Code.RESOURCE_EXHAUSTED);

    public static void main(String[] args) throws Exception {
        String[] addresses = args[1].split(",");
        for (int attempt = 0; ; attempt++) {
            ManagedChannel channel = Grpc.newChannelBuilder(addresses[attempt % addresses.length], InsecureChannelCredentials.create()).build();
            try {
                if (args[0].equals("produce")) {
                    produce(channel, Long.parseLong(args[2]) / PER_REQUEST);
                    return;
                }
                consume(channel);
            } catch (Exception e) {
                if (!TEMPORARY.contains(Status.fromThrowable(e).getCode())) {
                    throw e;
                }
                Thread.sleep(200);
            } finally {
                channel.shutdownNow();
            }
        }
    }

    static void produce(ManagedChannel channel, long requests) throws Exception {
        var ingest = IngestGrpc.newBlockingV2Stub(channel).withDeadlineAfter(60, TimeUnit.SECONDS);
        long done = ingest.describeProducer(DescribeProducerRequest.newBuilder().setStream("trips").setProducer("dispatch").build()).getLastSequence();
        var call = ingest.appendStream();
        for (long sent = done; done < requests; done++) {
            while (sent < Math.min(requests, done + IN_FLIGHT)) {
                call.write(request(++sent));
            }
            AppendResponse response = call.read();
            if (response.hasError()) {
                throw Status.fromCodeValue(response.getError().getCode()).withDescription(response.getError().getMessage()).asException();
            }
        }
    }

    static AppendRequest request(long sequence) {
        var request = AppendRequest.newBuilder().setStream("trips").setProducer("dispatch").setSequence(sequence);
        for (long n = (sequence - 1) * PER_REQUEST; n < sequence * PER_REQUEST; n++) {
            var trip = Trip.newBuilder().setId(n);
            trip.getRiderBuilder().setId(n * 7919 % 5000);
            if (n % 10 == 0) {
                trip.setCanceled("no driver");
            } else {
                trip.getCompletedBuilder().setCents(500 + n % 2000);
            }
            request.getRecordsBuilder().addRecordsBuilder().setValue(trip.build().toByteString());
        }
        return request.build();
    }

    static void consume(ManagedChannel channel) throws Exception {
        var log = LogGrpc.newBlockingStub(channel);
        Iterator<ReadResponse> responses = log.read(ReadRequest.newBuilder().setStream("trips").setConsumer("receipts").setFollow(true).build());
        while (responses.hasNext()) {
            ReadResponse response = responses.next();
            StringBuilder lines = new StringBuilder();
            for (ReadRecord record : response.getRecordsList()) {
                Trip trip = Trip.parseFrom(record.getValue());
                lines.append("trip ").append(trip.getId()).append(' ').append(trip.getOutcomeCase()).append('\n');
            }
            System.out.print(lines);
            if (response.hasCheckpoint()) {
                System.out.flush();
                log.withDeadlineAfter(30, TimeUnit.SECONDS).commit(response.getCheckpoint());
            }
        }
    }
}
