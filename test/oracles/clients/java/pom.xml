<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>clients</groupId>
  <artifactId>java</artifactId>
  <version>1</version>
  <dependencies>
    <dependency> <!-- the command line tools, and the client with them -->
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>4.4.0</version>
    </dependency>
  </dependencies>
</project>
