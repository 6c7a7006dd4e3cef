<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Curator without its ZooKeeper and its logging: those are Kafka's. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>zooid.interop</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>../../harness/pom.xml</relativePath>
  </parent>
  <artifactId>kafka-ensemble</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.curator</groupId>
      <artifactId>curator-recipes</artifactId>
      <version>5.9.0</version>
      <exclusions>
        <exclusion><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId></exclusion>
        <exclusion><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
