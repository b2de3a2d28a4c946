package pgstore

var Locate = locate
