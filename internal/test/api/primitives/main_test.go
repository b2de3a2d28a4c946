package primitives_test

//suite:unit first
//suite:race first
