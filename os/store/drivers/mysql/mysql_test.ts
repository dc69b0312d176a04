/** The store `mysql` in MariaDB. */
// test: slow, on node
import { testMysql } from "../../../../tests/support/mysql.ts";

testMysql("mariadb", "quick");
