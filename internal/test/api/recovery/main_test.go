package recovery_test

//suite:unit first
//suite:race first
