<!-- Tells Maven to copy Kafka's libraries to bench/build/kafka: see bench/README.rst. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>pubsub</groupId>
  <artifactId>kafka-libraries</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <outputDirectory>${project.basedir}/../build/kafka</outputDirectory>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>4.4.0</version>
    </dependency>
  </dependencies>
</project>
