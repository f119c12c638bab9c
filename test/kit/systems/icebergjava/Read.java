import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Scanner;
import org.apache.iceberg.BaseTable;
import org.apache.iceberg.PartitionKey;
import org.apache.iceberg.StaticTableOperations;
import org.apache.iceberg.Table;
import org.apache.iceberg.aws.s3.S3FileIO;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.data.InternalRecordWrapper;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.data.parquet.GenericParquetReaders;
import org.apache.iceberg.parquet.Parquet;
import org.apache.iceberg.types.Comparators;

/** Reads tables with Iceberg's Java library. Each line of the input is a JSON request, and each line of the output is its answer. */
public class Read {
    public static void main(String[] args) throws Exception {
        S3FileIO io = new S3FileIO();
        io.initialize(Map.of("s3.endpoint", args[0], "s3.access-key-id", args[1], "s3.secret-access-key", args[2],
            "s3.path-style-access", "true", "client.region", "us-east-1"));
        ObjectMapper json = new ObjectMapper();
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
            JsonNode request = json.readTree(in.nextLine());
            Map<String, Object> answer;
            try {
                Table table = open(io, request.get("table").asText());
                checkPartitions(table);
                answer = Map.of("rows", rows(table, request.get("query").asText().split(", ")));
            } catch (Exception e) {
                answer = Map.of("error", e.toString());
            }
            System.out.write(json.writeValueAsBytes(answer));
            System.out.println();
        }
        System.exit(0);
    }

    static Table open(S3FileIO io, String location) throws Exception {
        try (var hint = io.newInputFile(location + "/metadata/version-hint.text").newStream()) {
            return new BaseTable(new StaticTableOperations(location + "/metadata/v" + new String(hint.readAllBytes()) + ".metadata.json", io), location);
        }
    }

    static List<List<String>> rows(Table table, String[] columns) throws Exception {
        List<List<String>> rows = new ArrayList<>();
        try (var records = IcebergGenerics.read(table).build()) {
            records.forEach(r -> rows.add(Arrays.stream(columns).map(c -> Objects.toString(r.getField(c), "")).toList()));
        }
        return rows;
    }

    /** Fails if a file has a row that the library assigns to another partition, which a filtered scan would miss. */
    static void checkPartitions(Table table) throws Exception {
        var wrapper = new InternalRecordWrapper(table.schema().asStruct());
        try (var tasks = table.newScan().planFiles()) {
            for (var task : tasks) {
                var key = new PartitionKey(task.spec(), table.schema());
                try (var records = Parquet.read(table.io().newInputFile(task.file())).project(table.schema())
                        .createReaderFunc(type -> GenericParquetReaders.buildReader(table.schema(), type)).<Record>build()) {
                    for (Record r : records) {
                        key.partition(wrapper.wrap(r));
                        if (Comparators.forType(task.spec().partitionType()).compare(key, task.partition()) != 0) {
                            throw new IllegalStateException("a row of partition " + key + " is stored in " + task.partition());
                        }
                    }
                }
            }
        }
    }
}
