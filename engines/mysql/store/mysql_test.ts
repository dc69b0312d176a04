/** The store `mysql` in MariaDB. */
// test: slow, on node
import { testMysql } from "../test_support/store_suite.ts";

testMysql("mariadb", "quick");
