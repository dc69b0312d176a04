// test: once
import { testPrintedMysql } from "../../../tests/support/suites/printed_sql.ts";

testPrintedMysql("mysql");
