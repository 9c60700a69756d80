export { dsvFormat } from "d3-dsv";
