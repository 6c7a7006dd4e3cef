<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>zooid.interop</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>../../harness/pom.xml</relativePath>
  </parent>
  <artifactId>spark</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.spark</groupId><artifactId>spark-core_2.13</artifactId><version>4.3.0</version></dependency>
  </dependencies>
</project>
