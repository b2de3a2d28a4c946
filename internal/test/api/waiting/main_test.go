package waiting_test

//suite:unit first
//suite:race first
